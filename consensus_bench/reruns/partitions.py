"""Finds the periods in which replicas of a recorded world are cut off from each other."""

from collections import defaultdict
from collections.abc import Sequence
from itertools import permutations
from typing import Final, NamedTuple

from consensus_bench.contract.text import joined
from consensus_bench.report.formatting import plural
from consensus_bench.simulation.calls import Call, RecordedWorld

_MAX_STATEMENTS: Final = 2
_CALLS_AFTER_HEALING: Final = 200


class Split(NamedTuple):
    """A period in which the same ``links`` (sender, receiver) are cut. ``end_ns`` is None if it outlasts the rerun."""

    start_ns: int
    end_ns: int | None
    links: frozenset[tuple[int, int]]
    replicas: int

    def _groups(self) -> list[list[int]]:
        """Group the replicas that have lost the same links, smallest group first."""
        groups = defaultdict(list)
        for me in sorted({end for link in self.links for end in link}):
            lost = [((me, other) in self.links, (other, me) in self.links) for other in range(self.replicas)]
            groups[tuple(lost)].append(me)
        return sorted(groups.values(), key=len)

    def sides(self) -> list[list[int]]:
        """Return the groups that are cut off. If all replicas are affected, the largest group counts as the rest."""
        groups = self._groups()
        return groups[:-1] if sum(map(len, groups)) == self.replicas else groups

    def text(self, names: Sequence[str]) -> str:
        """Say who cannot reach whom."""
        statements = []
        groups = self._groups()
        for senders, receivers in permutations(groups, 2):
            these, those = (joined([names[me] for me in group]) for group in (senders, receivers))
            if (senders[0], receivers[0]) not in self.links:
                continue
            if (receivers[0], senders[0]) not in self.links:
                statements.append(f"{these} cannot send to {those}")
            elif groups.index(senders) < groups.index(receivers):
                statements.append(f"{these} {'is' if len(senders) == 1 else 'are'} cut off from {those}")
        if len(statements) > _MAX_STATEMENTS:
            return f"the network is cut between {plural(len({*map(frozenset, self.links)}), 'pair')} of replicas"
        return "; ".join(statements)


def splits_of(world: RecordedWorld) -> list[Split]:
    """Return the periods in order. Links to and from clients are ignored."""
    switched: dict[int, set[tuple[int, int]]] = defaultdict(set)
    if world.injector:
        for link in world.injector.faulty_links:
            source = link.origin.replica
            to = link.target.replica
            if source is not None and to is not None:
                for at_ns in link.cut_times_ns:
                    switched[at_ns] ^= {(source, to)}
    splits = []
    cut: frozenset[tuple[int, int]] = frozenset()
    times = sorted(at_ns for at_ns, links in switched.items() if links)
    for start_ns, end_ns in zip(times, [*times[1:], None], strict=False):
        cut ^= switched[start_ns]
        if cut:
            splits.append(Split(start_ns, end_ns, cut, len(world.machines)))
    return splits


def calls_after(world: RecordedWorld, split: Split) -> list[Call]:
    """Return the first deliveries, once ``split`` has healed, at each replica that it affected."""
    if split.end_ns is None:
        return []
    deliveries = defaultdict(list)
    for call in world.calls:
        if call.kind == "deliver" and call.at_ns >= split.end_ns:
            deliveries[call.replica].append(call)
    return [call for side in split.sides() for me in side for call in deliveries[me][:_CALLS_AFTER_HEALING]]
