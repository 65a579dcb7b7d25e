"""The requests that a follower has forwarded and recently executed.

The leader responds to them. But its response can be slower than the news of the commit, if it waits for a disk or takes
another path, and is then lost with the leader. After a leader change, the follower therefore responds itself. That is
safe for the same reason as the response to a retry: it has executed the command.
"""

from typing import ClassVar

from consensus_bench.contract import Command, Context, State


class RecentForwards(State):
    """Keeps each request until another one is executed at least ``keep_ns`` later.

    That is the longest election timeout, because a leader whose disk stalls still commits, but holds back responses.
    """

    __slots__ = ("keep_ns", "newer", "older", "since_ns")
    constants: ClassVar[tuple[str, ...]] = ("keep_ns",)

    def __init__(self, keep_ns: int) -> None:
        self.keep_ns = keep_ns
        self.older: list[Command] = []
        self.newer: list[Command] = []
        """Those executed from ``since_ns`` on."""
        self.since_ns = 0

    def add(self, ctx: Context, command: Command) -> None:
        """Record that a forwarded request has been executed."""
        if abs(ctx.clock_ns - self.since_ns) > self.keep_ns:  # a clock can step back
            self.older = self.newer
            self.newer = []
            self.since_ns = ctx.clock_ns
        self.newer.append(command)

    def answer(self, ctx: Context) -> None:
        """Respond to all of them, because the leader has changed."""
        for command in self.older + self.newer:
            ctx.answer(command)
        self.older = []
        self.newer = []
