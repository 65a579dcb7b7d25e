"""Quorum sizes and the quorum intersection check."""

from consensus_bench.contract import ConfigError


def majority(size: int) -> int:
    """Return the size of a majority of ``size`` replicas."""
    return size // 2 + 1


def fast_quorum(size: int) -> int:
    """Return the size of an EPaxos fast quorum, including the command leader.

    With n replicas that tolerate f crashes, EPaxos* needs n - e votes, where e is the largest number with e <= f and
    n >= 2e + f - 1. For n = 2f + 1, n - e equals the f + floor((f + 1) / 2) of the original EPaxos (SOSP'13, section
    4.4).
    """
    f = (size - 1) // 2
    return size - min(f, (size - f + 1) // 2)


def require_intersection(first: int, second: int, size: int, unsafe: bool, of: str = "replicas") -> None:
    """Raise ``ConfigError`` if a quorum size is outside 1 to ``size`` or, unless ``unsafe`` is set, if phase 1 and
    phase 2 quorums of these sizes need not intersect (Flexible Paxos, Howard et al. 2016)."""
    for label, quorum in (("phase-1", first), ("phase-2", second)):
        if not 1 <= quorum <= size:
            raise ConfigError(f"{label} quorum of {quorum} cannot be formed from {size} {of}: choose 1 to {size}")
    if first + second <= size and not unsafe:
        raise ConfigError(
            f"quorums of {first} (phase 1) and {second} (phase 2) need not intersect among {size} {of}: "
            f"their sum must exceed {size} (or set unsafe_quorums = true)"
        )
