"""A broken session table, shared by the variants that execute a retried command twice."""

from consensus_bench.contract import Command
from consensus_bench.protocols.common.sessions import Sessions


class NoSessions(Sessions):
    """Client sessions without deduplication."""

    __slots__ = ()

    def executed(self, command: Command) -> bool:
        """Report every command as not yet executed."""
        return False

    def add(self, command: Command) -> bool:
        """Record the command, and report it as new even if it is a retry."""
        super().add(command)
        return True
