"""Basic Paxos mutants. Each is a minimal subclass with one bug, which its docstring states.

test_mutants.py describes the class attributes. There is no mutant in which two proposers share a ballot, because that
is harmless here: an acceptor promises each ballot once, so only one proposer gets a majority.
"""

import json
from pathlib import Path
from typing import Any, ClassVar, Final

from consensus_bench.checking.attacks.rules import basic_paxos as rules
from consensus_bench.contract import Ballot, Context, TimerName
from consensus_bench.protocols.basic_paxos import NO_BALLOT, Accept, BasicPaxos, Prepare, Promise

SCRIPTED: Final = "tests/protocols/test_basic_paxos.py::test_a_schedule_breaks_the_mutant_and_not_the_protocol"


class Mutant(BasicPaxos):
    """The unmodified protocol with the default mutant metadata."""

    __slots__ = ()
    replicas: ClassVar[int] = 3
    guards: ClassVar[str] = "safety"
    """The property that the bug violates: "safety" or "liveness"."""

    @classmethod
    def of(cls, name: str, variant: type[BasicPaxos], bug: str, **attributes: Any) -> type[Mutant]:
        """Create a mutant from a broken variant in checking/attacks/rules, with ``bug`` as its docstring."""
        return type(name, (variant, cls), {"__module__": __name__, "__slots__": (), "__doc__": bug} | attributes)


ForgetsPromises = Mutant.of(
    "ForgetsPromises", rules.UnsafePromiseNotOnDisk, "Does not persist promises.", killed_by=SCRIPTED
)
ForgetsAcceptances = Mutant.of(
    "ForgetsAcceptances", rules.UnsafeAcceptanceNotOnDisk, "Does not persist accepted values.", killed_by=SCRIPTED
)
ProposesItsOwnValue = Mutant.of(
    "ProposesItsOwnValue", rules.UnsafeOwnValue, "Proposes its client's command even if phase 1 reported a value."
)
ProposesLowestBallotValue = Mutant.of(
    "ProposesLowestBallotValue",
    rules.UnsafeAnyReportedValue,
    "Proposes the reported value with the lowest ballot instead of the highest.",
    killed_by=SCRIPTED,
)
SkipsPhase1 = Mutant.of("SkipsPhase1", rules.UnsafeNoPhase1, "Sends Accept without waiting for promises.")
AcceptsBelowItsPromise = Mutant.of(
    "AcceptsBelowItsPromise",
    rules.UnsafeNoBallotCheck,
    "Accepts a proposal below its promised ballot.",
    fault_profile="full_outages",
)
CountsOldPromises = Mutant.of("CountsOldPromises", rules.UnsafeOldPromises, "Counts promises for other ballots.")
CountsOldVotes = Mutant.of(
    "CountsOldVotes", rules.UnsafeOldVotes, "Counts acceptances at other ballots.", killed_by=SCRIPTED
)
TreatsHalfAsQuorum = Mutant.of(
    "TreatsHalfAsQuorum",
    rules.UnsafeHalves,
    "Treats half of the replicas as a quorum.",
    fault_profile="recoveries",
    replicas=4,
)
DecidesOnOneVote = Mutant.of(
    "DecidesOnOneVote", rules.UnsafeOneVote, "Treats a value as chosen after one acceptance.", fault_profile="elections"
)


class AcceptsWithoutPromising(Mutant):
    """Accepts at a higher ballot without raising its promise. A violation needs three proposers."""

    __slots__ = ()
    killed_by = SCRIPTED

    def on_accept(self, ctx: Context, source: int, message: Accept) -> None:
        promised = self.promised
        super().on_accept(ctx, source, message)
        self.promised = promised

    def check(self) -> None:
        """Skip the local invariant, which would detect the mutation before agreement is violated."""


class PromiseOmitsAcceptedValue(Mutant):
    """Omits the last accepted value from its promises."""

    __slots__ = ()

    def on_prepare(self, ctx: Context, source: int, message: Prepare) -> None:
        if message.ballot > self.promised and self.decided is None:
            self.promised = message.ballot
            self._save_promise(ctx)
            ctx.send(source, Promise(message.ballot, NO_BALLOT, None))
        else:
            super().on_prepare(ctx, source, message)


class NeverRetries(Mutant):
    """Neither tries a new ballot nor polls for the decision after a timeout."""

    __slots__ = ()
    guards = "liveness"

    def on_timer(self, ctx: Context, name: TimerName) -> None:
        ctx.set_timer("retry", 10**9)


class ReusesBallots(Mutant):
    """Does not persist its round, so it can reuse a ballot after a restart."""

    __slots__ = ()
    killed_by = SCRIPTED

    def _new_ballot(self, ctx: Context) -> Ballot:
        self.round = max(self.round, self.highest, self.promised[0]) + 1
        return (self.round, self.me)


MUTANTS = (
    ForgetsPromises, ForgetsAcceptances, ProposesItsOwnValue, ProposesLowestBallotValue, SkipsPhase1,
    AcceptsBelowItsPromise, AcceptsWithoutPromising, PromiseOmitsAcceptedValue, NeverRetries, CountsOldPromises,
    CountsOldVotes, ReusesBallots, TreatsHalfAsQuorum, DecidesOnOneVote,
)  # fmt: skip

# Traces and results of earlier releases refer to some mutants by a former name.
FORMER_NAMES = json.loads(Path(__file__).with_name("former_names.json").read_bytes())["basic-paxos"]
globals().update({former: globals()[current] for former, current in FORMER_NAMES.items()})
