"""Checks a throughput estimate against the load that it puts on the workload's hottest key.

An estimate comes from runs at a much lower rate. They hide any limit on the operations per key and round trip, such as
the livelock of EPaxos' published execution order. Offering only that key's share, at full scale, is cheap.

Many keys can also livelock together, although each is served alone (``waits_for = "rows"``). Only the load sweep shows
that, and the whole workload is then checked.
"""

import math
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from consensus_bench.contract import Command
from consensus_bench.folder.contention import drawn_operations
from consensus_bench.folder.throughput import BUSY
from consensus_bench.measure.probes import Probe
from consensus_bench.scenario.resolve import Setup
from consensus_bench.simulation.workload import Workload

STEP: Final = 2.0
"""A rate that is not served is divided by this factor. The limit is not sharp, so a finer search would find noise."""
_MIN_KEY_RATE: Final = 10.0
_MAX_KEY_RATE: Final = 2000.0
"""The range of operations per second in which a key is tested."""
_MAX_KEY_SHARE: Final = 0.7
"""The key gets at most this share of the estimate. Nearer to it, the estimate's own bottleneck could fail the check."""
_SHORT_OPERATIONS: Final = 500
_LONG_OPERATIONS: Final = 3000
_MIXED_OPERATIONS: Final = 10_000
_SERVED_SHARE: Final = 0.75
"""A probe must complete this share of its load. Completions come in bursts, so the measured rate is noisy."""
_STALL_S: Final = 1.5
_STALL_ROUNDS: Final = 7
"""A p99 above both means that the key is served only in rare bursts, which a longer run may not see the end of."""
_HOPELESS_SHARE: Final = 0.25
"""A short probe that completes less is not repeated for longer."""
_COLLAPSED_SHARE: Final = 0.5
"""Throughput has collapsed if it is below this share of the throughput at a lower load."""


class KeyCheck(msgspec.Struct, frozen=True):
    """``offer`` runs a workload at full scale, until about the given number of operations are measured.

    ``round_s`` is the time of one round of replication.
    """

    offer: Callable[[Workload, int], Probe]
    round_s: float

    def limit(self, setup: Setup, seed: int, ops: float) -> float | None:
        """Return a lower total rate at which the hottest key is served, or None if it allows the estimate ``ops``."""
        share, one_key = _hottest_key(setup, seed)
        first_rate = min(ops * min(share, _MAX_KEY_SHARE), _MAX_KEY_RATE)
        if first_rate < _MIN_KEY_RATE:
            return None

        probe = self.offer(replace(one_key, rate=first_rate), _SHORT_OPERATIONS)
        if self._is_served(probe) or probe.utilization >= BUSY:  # the estimate already accounts for a busy resource
            return None

        rate = first_rate / STEP if _is_hopeless(probe) else first_rate
        rate = self._sustained_rate(replace(one_key, rate=rate), _LONG_OPERATIONS)
        if rate == first_rate:
            return None
        if setup.workload.keys == "conflict":
            return rate / share
        # Other keys conflict too, and may lower the limit further.
        return self._sustained_rate(replace(setup.workload, rate=rate / share), _MIXED_OPERATIONS)

    def limit_of_all_keys(self, workload: Workload, first_rate: float, ops: float) -> float | None:
        """Halve or double ``first_rate`` until ``workload`` is served at one rate, but not at twice that rate.

        Return None if it is served up to the estimate ``ops``.
        """
        rate = self._sustained_rate(replace(workload, rate=min(first_rate, ops)), _MIXED_OPERATIONS)
        while 0 < first_rate <= rate < ops:
            higher = min(STEP * rate, ops)
            if not self._sustains(replace(workload, rate=higher), _MIXED_OPERATIONS):
                break
            rate = higher
        return rate if rate < ops else None

    def _sustained_rate(self, workload: Workload, length: int) -> float:
        """Lower the workload's rate until a probe of ``length`` operations is served. Return 0 if none is."""
        rate = workload.rate
        while rate >= 1:
            if self._sustains(replace(workload, rate=rate), length):
                return rate
            rate /= STEP
        return 0.0

    def _sustains(self, workload: Workload, length: int) -> bool:
        if _is_hopeless(self.offer(workload, _SHORT_OPERATIONS)):
            return False
        probe = self.offer(workload, length)
        return self._is_served(probe) and probe.numbers.execute.p99_ms != math.inf

    def _is_served(self, probe: Probe) -> bool:
        """Whether the probe keeps up without long stalls. A short run may give no finite p99, and then shows none."""
        p99_s = (probe.numbers.execute.p99_ms or 0) / 1000
        stalls = max(_STALL_S, _STALL_ROUNDS * self.round_s) < p99_s < math.inf
        return not (probe.saturated or stalls) and probe.served_ops > _SERVED_SHARE * probe.offered_ops


def lowest_collapse(probes: Sequence[Probe]) -> float | None:
    """Return the lowest load at full scale at which throughput collapses although no resource is busy, if any.

    That is a livelock, whereas a window or a rate limiter keeps serving its limit.
    """
    best_ops = 0.0
    for probe in sorted((each for each in probes if each.slowdown == 1), key=lambda each: each.offered_ops):
        if probe.saturated and probe.utilization < BUSY and probe.served_ops < _COLLAPSED_SHARE * best_ops:
            return probe.offered_ops
        best_ops = max(best_ops, probe.served_ops)
    return None


def _is_hopeless(probe: Probe) -> bool:
    return probe.served_ops < _HOPELESS_SHARE * probe.offered_ops


def hottest_write_share(setup: Setup, seed: int) -> float:
    """Return the share of the operations that write the most frequent key."""
    share, one_key = _hottest_key(setup, seed)
    return share * (1 - one_key.reads)


def _hottest_key(setup: Setup, seed: int) -> tuple[float, Workload]:
    """Return the most frequent key's share of the operations, and a workload of only that key."""
    workload = setup.workload
    if workload.keys == "conflict" and not workload.inserts:
        one_key = Workload(conflict=100.0, reads=workload.reads, swaps=workload.swaps, size=workload.size)
        return workload.conflict / 100, replace(one_key, checker_swaps=workload.checker_swaps)

    open_loop = replace(workload, rate=1.0)
    drawn = drawn_operations(open_loop, seed, len(setup.client_sites), setup.geography.loads, setup.replay)
    sample = [Command(site, 0, *operation) for site, operation in drawn]
    uses = Counter(key for command in sample for key in command.written_keys or command.keys)
    [(hottest, _)] = uses.most_common(1)  # not a key that writes only read, such as a price list
    count = sum(hottest in command.keys for command in sample)
    write_sizes = [command.size for command in sample if hottest in command.written_keys]
    reads = 1 - len(write_sizes) / count
    return count / len(sample), Workload(conflict=100.0, reads=reads, size=min(write_sizes, default=0))
