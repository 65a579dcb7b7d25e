"""Judges the duel, which is won by a schedule that can repeat forever without choosing a value."""

from collections import Counter
from collections.abc import Hashable

from consensus_bench.checking.attacks.duel import PROPOSERS, abstract_state
from consensus_bench.checking.game.progress import chosen_values
from consensus_bench.checking.harness.manual import ManualNetwork
from consensus_bench.contract import Command


class Referee:
    """Watches Basic Paxos for a position that recurs with higher ballots.

    In between, both proposers must complete phase 1 and every older message must arrive. Otherwise a player could win
    by withholding replies.
    """

    def __init__(self, network: ManualNetwork) -> None:
        self._network = network
        self._first_seen: dict[Hashable, int] = {}
        self.cycle: tuple[int, int] | None = None
        """The numbers of the first and last trace step that can repeat."""

    def look(self) -> None:
        """Consider the position after a move."""
        if not self.proposals() or self.chosen():
            return
        now = len(self._network.execution.steps)
        before = self._first_seen.setdefault(abstract_state(self._network), now)
        is_fair = all(envelope.step > before for envelope in self._network.in_flight())
        if is_fair and len(self.proposals(after=before)) == len(PROPOSERS):
            self.cycle = (before + 1, now)

    def chosen(self) -> Command | None:
        """Return the chosen value, which ends the duel."""
        return next(iter(chosen_values(self._network.execution)), None)

    def proposals(self, after: int = 0) -> Counter[int]:
        """Count each proposer's ballots that reached phase 2 after the trace step ``after``."""
        envelopes = self._network.execution.envelopes
        return Counter(e.source for e in envelopes if e.kind == "Accept" and e.source == e.to and e.step > after)
