"""Election timeouts that are counted in ticks, as in etcd (option ``tick_timeouts`` of Raft and Multi-Paxos)."""

from typing import Final

from consensus_bench.contract import ConfigError, Options, ns

MIN_ELECTION_TICKS: Final = 5
"""etcd requires an election timeout of at least this many ticks."""


def tick_ns(timeout_ns: int, heartbeat_ns: int) -> int:
    return max(1, min(heartbeat_ns, timeout_ns // MIN_ELECTION_TICKS))


def rounded_timeout(timeout_ns: int, heartbeat_ns: int) -> int:
    """Round the minimum election timeout down to whole ticks (etcd's ``ElectionTicks``)."""
    return timeout_ns - timeout_ns % tick_ns(timeout_ns, heartbeat_ns)


def ticked_range(election_ns: tuple[int, int], heartbeat_ns: int, whole_ticks: bool = False) -> tuple[int, int]:
    """Return the effective range of an election timeout that is drawn from ``election_ns`` and counted in ticks.

    A tick is one heartbeat interval, but at most a fifth of the minimum timeout. The drawn number of ticks excludes the
    upper limit, and the first tick comes a random fraction of a tick after the timer is reset. Both limits therefore
    move down by one tick: with 100 ms ticks, a timeout of 1000-2000 ms expires after 900-1900 ms.

    With ``whole_ticks``, the minimum is first rounded down and the maximum shrinks in proportion: with 300 ms ticks,
    2000-4000 ms becomes 6 to 12 ticks, and expires after 1500-3300 ms.
    """
    low, high = election_ns
    tick = tick_ns(low, heartbeat_ns)
    if whole_ticks:
        rounded = rounded_timeout(low, heartbeat_ns)
        high = high * rounded // low
        low = rounded
    return low - tick, high - tick


def ticked_timeouts(election_ns: tuple[int, int], heartbeat_ns: int, whole_ticks: bool) -> tuple[tuple[int, int], int]:
    """Return ``ticked_range``, and the time for which a leader stays without a quorum."""
    quorum_timeout_ns = rounded_timeout(election_ns[0], heartbeat_ns) if whole_ticks else election_ns[0]
    return ticked_range(election_ns, heartbeat_ns, whole_ticks), quorum_timeout_ns


def validate_ticks(options: Options) -> None:
    """Raise ``ConfigError`` if the shortened election timeout could expire between two heartbeats."""
    low, high = options.election_timeout_ms
    shortest_ns = ticked_range((ns(low), ns(high)), ns(options.heartbeat_ms))[0]
    if ns(options.heartbeat_ms) >= shortest_ns:
        raise ConfigError(
            f"heartbeat_ms = {options.heartbeat_ms}: must be below {shortest_ns / 1e6:g}, "
            "the shortest election timeout with tick_timeouts"
        )
