"""Lowers the repair goal of a Raft server without a leader, once its peers show that no later entry is committed.

A server with unreadable entries votes only for logs that reach its *goal* (repair.py), and campaigns only once its own
does. The goal is too high if the lost entries were never committed, or if the last one is unreadable, so that its term
is unknown. If a majority of the servers have such goals, nobody can be elected.

At each election timeout the damaged server therefore *surveys* the logs of its peers. A log is *sufficient* if, at each
index, the servers that may have acknowledged a later entry there, or have not replied, are no majority of any set of
members in that log's latest configuration. The server lowers its goal to the end of the least sufficient log, which may
be its own.

*Safety.* Entries are ordered by (term, index), and "committed" here means committed by counting replicas (section
5.4.2), now or in the future. The goal must cover each committed entry that the server acknowledged and then lost.

1. Each committed entry that a server has acknowledged is in its log, or in one of the *spans* that it persists whenever
   it truncates a damaged log. A span bounds the terms at its indexes: terms do not decrease along a log, so that of an
   unreadable entry is at most that of the next readable one, or else the server's own.
2. The lost acknowledgements are from terms up to the *fence*, the server's term when it began the survey. It uses only
   replies to a survey of a higher term, which their senders adopt first, so they acknowledge nothing more in the fenced
   terms. A sender that loses its disk learns that term again from the surveying server. If it rejoins at a barrier
   instead (barrier.py), an entry above all the lost ones was committed without it, and another reply shows that.
3. Suppose that an entry of a fenced term is committed beyond a sufficient log, and let c be the least such entry. The
   log contains every configuration committed before c. Consecutive configurations share a set of members, so c was
   acknowledged by a majority of one set in the log's latest configuration. By 1 and 2, each of these servers has not
   replied or has reported that it may hold c. So the log is not sufficient.

Like PreVote, the survey raises the term only after a first round has found a sufficient log among servers without an
active leader.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from consensus_bench.contract import CORRUPT, Context, Message, State
from consensus_bench.protocols.common.leadership import NEVER
from consensus_bench.protocols.common.quorums import majority

if TYPE_CHECKING:
    from consensus_bench.protocols.raft.extended import ExtendedRaft

_Spans: TypeAlias = tuple[tuple[int, int, int], ...]
"""The first index, the last index and the highest possible term of each span of entries."""
_ANY_ENTRY: Final[_Spans] = ((1, NEVER, NEVER),)


class AskLog(Message, frozen=True, gc=False):
    """Survey: asks the receiver to adopt ``term`` and to describe its log."""

    process: int
    term: int


class LogReport(Message, frozen=True, gc=False):
    """Survey: the response to AskLog, whose ``process`` and ``term`` it echoes.

    The sender's log is complete up to the (term, index) ``last``, and has the configuration ``members``. ``truncated``
    is as in ``Survey``.
    """

    process: int
    term: int
    last: tuple[int, int]
    members: tuple[int, ...]
    truncated: _Spans


class Survey(State):
    """What a server knows about the entries that it has lost, and the reports of its peers."""

    __slots__ = ("fence", "reports", "truncated")

    def __init__(self) -> None:
        self.truncated: _Spans = ()
        """The entries, readable or not, that damage has removed from the log since the repair began."""
        self.fence: int | None = None
        """The term in which this process first surveyed its peers."""
        self.reports: dict[int, LogReport] = {}

    def read_disk(self, raft: ExtendedRaft, ctx: Context, disk: Mapping[Any, Any]) -> None:
        """If a repair is in progress, record the entries on ``disk`` that are no longer in the log."""
        if not raft.repair.is_damaged():
            return
        saved = disk.get("survey", CORRUPT if "repair" in disk else ())
        indexes = sorted(key for key in disk if isinstance(key, int) and key > raft.log.base_index)
        has_lost_snapshot = disk.get("snapshot") is CORRUPT
        if raft.repair.vote_lost or saved is CORRUPT or (has_lost_snapshot and not indexes):
            self.truncated = _ANY_ENTRY
            ctx.forget("survey")
            return
        first = 1 if has_lost_snapshot else min((index for index in indexes if disk[index] is CORRUPT), default=NEVER)
        terms = {index: self.highest_term(raft, disk[index]) for index in indexes if index >= first}
        self.truncated = (*saved, *_spans(first, terms))
        self.save(ctx)

    def highest_term(self, raft: ExtendedRaft, record: Any) -> int:
        """Return the highest term that the entry in a log record can have."""
        return raft.current_term if record is CORRUPT else int(record.term)

    def save(self, ctx: Context) -> None:
        """Persist what the truncated log no longer shows."""
        ctx.persist("survey", self.truncated)

    def discard(self, ctx: Context) -> None:
        """Forget the loss once the repair is complete."""
        self.truncated = ()
        self.fence = None
        self.reports = {}
        ctx.forget("survey")

    def ask(self, raft: ExtendedRaft, ctx: Context) -> None:
        """Start a round of the survey, if this server is a voter that has lost entries."""
        if raft.repair.goal is None or raft.roles.is_learner:
            return
        if self.fence is None:
            self.fence = raft.current_term
        self.reports = {}
        ctx.broadcast(raft.roles.other_voters, AskLog(raft.repair.process, raft.current_term))

    def on_ask_log(self, raft: ExtendedRaft, ctx: Context, source: int, message: AskLog) -> None:
        """Report once the term is durable, unless the term is lost or there is a leader to repair the sender."""
        if raft.repair.vote_lost or raft._has_active_leader(ctx):
            return
        if message.term > raft.current_term:
            raft._update_term(ctx, message.term)
        ctx.send(source, self.report(raft, message))

    def report(self, raft: ExtendedRaft, request: AskLog) -> LogReport:
        """Describe this server's log."""
        last = (raft.log.last_term, raft.log.last_index)
        return LogReport(request.process, request.term, last, raft.membership.members, self.truncated)

    def on_log_report(self, raft: ExtendedRaft, ctx: Context, source: int, message: LogReport) -> None:
        """If a sufficient log ends below the goal, lower the goal, or first repeat the survey in a higher term."""
        goal = raft.repair.goal
        request = AskLog(raft.repair.process, raft.current_term)
        if goal is None or self.fence is None or message.process != request.process or message.term != request.term:
            return
        self.reports[source] = message
        reports = {server: report for server, report in self.reports.items() if report.term == request.term}
        reports[raft.me] = self.report(raft, request)
        ends = [report.last for report in reports.values() if self.is_sufficient(report, reports)]
        if not ends or min(ends) >= goal:
            return
        if self.is_fenced(raft):
            raft.repair.begin(ctx, *min(ends))
            raft.repair.finish_if_restored(raft, ctx)
        else:
            raft._update_term(ctx, raft.current_term + 1)
            self.ask(raft, ctx)

    def is_fenced(self, raft: ExtendedRaft) -> bool:
        """Return whether the senders of the current reports have left every term of a lost acknowledgement."""
        return self.fence is not None and raft.current_term > self.fence

    def is_sufficient(self, log: LogReport, reports: Mapping[int, LogReport]) -> bool:
        """Return whether ``reports`` rule out that any entry beyond the end of ``log`` is committed.

        The servers that may hold such an entry are most numerous right after that end or at the start of some span, so
        only those indexes are tried.
        """
        starts = {first for report in reports.values() for first, _, _ in report.truncated}
        for index in (log.last[1] + 1, *starts):
            lacking = sum(1 << server for server, report in reports.items() if not self.may_hold(report, log, index))
            if any((mask & ~lacking).bit_count() >= majority(mask.bit_count()) for mask in log.members):
                return False
        return True

    def may_hold(self, report: LogReport, log: LogReport, index: int) -> bool:
        """Return whether the sender of ``report`` may have acknowledged an entry at ``index`` that is later than the
        end of ``log``."""
        if report.last > log.last:
            return True
        return any(first <= index <= last and (term, index) > log.last for first, last, term in report.truncated)


def _spans(first: int, terms: Mapping[int, int]) -> _Spans:
    """Return the spans from index ``first`` on. ``terms`` bounds the term at some indexes, and so at all before."""
    last_of_term: dict[int, int] = {}
    lowest = NEVER
    for index in sorted(terms, reverse=True):
        lowest = min(lowest, terms[index])
        last_of_term.setdefault(lowest, index)
    spans = []
    for term, last in sorted(last_of_term.items()):
        spans.append((first, last, term))
        first = last + 1
    return tuple(spans)
