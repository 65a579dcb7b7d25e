"""The invariant that no new command is proposed in an instance on which a committed command already depends.

Replicas may have executed the committed command, and clients may have seen its result. A new command in such an
instance can be ordered before it all the same. This happens if a replica forgets, at a restart or repair, which
instance numbers it has used. Replicas disagree only after many further steps, so the invariant is checked directly:

- When a command commits, no dependency on its instance may be older than the command's first request.
- After a restart or repair, a clone of the replica is asked to lead a new command (see conflicts.py).

The check needs only requests, commits and ``Replica.view()``. It applies to any protocol that passes ``deps`` to
``Context.commit``.
"""

from typing import Any

from consensus_bench.checking.harness.conflicts import PROBE_CLIENT, proposal_of
from consensus_bench.checking.harness.world import World
from consensus_bench.contract import AtPosition, Command
from consensus_bench.contract.text import explain
from consensus_bench.verification.graph_order import depends_on


class InstanceMonitor:
    """Remembers the order of requests and decisions."""

    __slots__ = ("_deps", "_probed", "_requested", "_world")

    def __init__(self, world: World) -> None:
        self._world = world
        self._deps: dict[Any, Any] = {}
        """The dependencies of each committed instance, in commit order."""
        self._requested: dict[Command, int] = {}
        """The number of instances that were committed when each command was first requested."""
        self._probed = [0] * len(world.servers)
        """The incarnation of each replica at its last probe."""

    @property
    def has_checked(self) -> bool:
        """Whether a commit has named its dependencies."""
        return bool(self._deps)

    def requested(self, command: Command) -> None:
        """Record a client's request."""
        self._requested.setdefault(command, len(self._deps))

    def decided(self, position: Any, decision: Any) -> None:
        """Record the dependencies of a committed instance."""
        if self._world.protocol.decides == "graph" and hasattr(decision, "deps"):
            self._deps.setdefault(position, decision.deps)

    def committed(self, position: Any, command: Command) -> str:
        """Describe the violation if ``command`` was requested after a commit that depends on ``position``."""
        dependent = self._dependent(position, self._requested.get(command, 0))
        if dependent is None:
            return ""
        template = (
            "{} is committed in instance {}, but was first requested after instance {} had committed with a dependency "
            "on that instance"
        )
        return AtPosition(explain(template, command, position, dependent), position)

    def check(self) -> str:
        """Probe each replica that has restarted, once its disk is intact. Describe a violation, or return ""."""
        for me, server in enumerate(self._world.servers):
            if self._deps and server.incarnation > self._probed[me] and server.replica and not server.damaged:
                self._probed[me] = server.incarnation
                if "fresh instances" in self._world.protocol.exempt_from or self._is_past_dependencies(me):
                    continue
                position, _ = proposal_of(self._world, me, Command(PROBE_CLIENT, 1, "put", 0, 1))
                if position is not None and (dependent := self._dependent(position, len(self._deps))) is not None:
                    template = (
                        "{:replica} would propose a new command in instance {}, on which the committed instance {} "
                        "already depends"
                    )
                    return AtPosition(explain(template, me, position, dependent), position)
        return ""

    def _is_past_dependencies(self, me: int) -> bool:
        """Whether no commit depends on the instance that follows the last one of its own that ``me`` knows. This saves
        most probes."""
        view = self._world.view(me)
        assert view is not None
        own = (at[1] for at in view.entries if isinstance(at, tuple) and at[0] == me)
        return self._dependent((me, max(own, default=-1) + 1), len(self._deps)) is None

    def _dependent(self, position: Any, commits: int) -> Any:
        """Return one of the first ``commits`` committed instances that depends on ``position``, or None."""
        earlier = zip(range(commits), self._deps.items(), strict=False)
        return next((instance for _, (instance, deps) in earlier if depends_on(deps, *position)), None)
