"""The count of elections that all commands share."""

from collections.abc import Sequence

from consensus_bench.measure.operations import Window


def changes_within(
    window: Window, elections: Sequence[tuple[int, int]], group_elections: Sequence[tuple[int, int, int]]
) -> list[tuple[int, int]]:
    """Return the time and winner of each election in ``window``, except for each group's first.

    One that the former leader wins counts too, because it interrupts the service like any other.
    """
    elected = set()
    changes = []
    for ns, group, winner in group_elections or [(ns, 0, by) for ns, by in elections]:
        if group in elected and window.start_ns <= ns < window.end_ns:
            changes.append((ns, winner))
        elected.add(group)
    return changes
