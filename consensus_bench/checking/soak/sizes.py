"""Draws the sizes of a soak scenario's state and values, and the faults that strike during a copy of the state."""

import math
from collections.abc import Callable, Mapping, Sequence
from random import Random
from typing import Any, Final

from msgspec.structs import replace

from consensus_bench.checking.soak.faults import Timing, changes_members
from consensus_bench.contract import HandOver, Replica
from consensus_bench.contract.options import accepts_option, option_value
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.faults import AnyFault, kinds
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.randomness import plain_stream
from consensus_bench.simulation.workload import Workload

FAULT_DURING_COPY: Final = "fault-during-copy"
COPY_RTTS: Final = 20
"""How long a copy takes in that scenario, in round trips."""
_SECOND_FAULT_RTTS: Final = (8, 16)
"""When its second fault begins, after the replica's return. A repair has had its replies by then."""
_COPY_MBPS: Final = 100.0

_STATE_SIZES: Final = (None, None, 100 << 10, 5 << 20, 40 << 20)
"""No state, one that fits into a message, and two that are streamed."""
_LARGE_VALUES: Final = 0.12
"""The fraction of scenarios with large values."""
_VALUE_BYTES: Final = (20 << 10, 1 << 20)
_LOAD_BYTES_PER_S: Final = 4e6
"""The most that clients write with large values. It keeps NICs and TCP windows far from saturation."""
_NIC_BYTES_PER_MS: Final = 120_000


def draw_state_size(protocol: type[Replica], seed: int) -> int | None:
    """Draw the setting ``state_size``, if the protocol can copy a state."""
    return plain_stream(seed, "soak", "state").choice(_STATE_SIZES) if protocol.copies_state else None


def draw_large_values(
    protocol: type[Replica], seed: int, workload: Workload, replicas: int, timing: Timing, options: Mapping[str, Any]
) -> Workload:
    """Return ``workload``, or sometimes an open loop with its keys and large values.

    Sending a value to all peers takes at most a quarter of an election timeout.
    """
    draw = plain_stream(seed, "soak", "values")
    if draw.random() >= _LARGE_VALUES or not _has_flow_control(protocol):
        return workload

    least, most = _VALUE_BYTES
    sendable = _NIC_BYTES_PER_MS * timing.timeout_ms[0] / (4 * replicas)
    size = round(min(sendable, math.exp(draw.uniform(math.log(least), math.log(most)))))
    within_window = 1000 * option_value(options, "window", 10_000.0) / (3 * timing.rtt_ms)
    rate = min(draw.uniform(10, 60), _LOAD_BYTES_PER_S / size, within_window)
    return replace(workload, size=size, rate=round(rate, 1), think_ms=0.0)


def _has_flow_control(protocol: type[Replica]) -> bool:
    """Large values need it, but the contract does not. The shipped protocols have it, and others can declare it."""
    is_shipped = any(base.__module__.startswith("consensus_bench.protocols.") for base in protocol.__mro__)
    return not protocol.host_spec and (is_shipped or protocol.paces_catch_up)


def with_slow_copies(scenario: Scenario, rtt_ms: float) -> Scenario:
    """Give ``scenario`` links and a state such that a copy takes ``COPY_RTTS`` round trips."""
    size = round(COPY_RTTS * rtt_ms * _COPY_MBPS * 125)
    return replace(scenario, state_size=size, profile=replace(find_profile("m5-large"), link_mbps=_COPY_MBPS))


class CopyDraws:
    """Draws why the last of ``sites`` needs a copy, and what goes wrong during it. The first site leads.

    ``time`` converts round trips to the time of a fault.
    """

    def __init__(
        self, protocol: type[Replica], random: Random, sites: Sequence[str], time: Callable[[float], str]
    ) -> None:
        self._protocol = protocol
        self._random = random
        self._sites = sites
        self._time = time

    def faults(self, at: float) -> tuple[list[AnyFault], dict[str, Any]]:
        """Return the faults, the first of which begins after ``at`` round trips, and the options that they need."""
        random = self._random
        *peers, receiver = self._sites
        compacts = accepts_option(self._protocol.options_type, "snapshot_every", 5)
        causes = ["lost disk", "lost disk"] + ["compacted log"] * compacts
        cause = random.choice(causes + ["new member"] * (changes_members(self._protocol) and len(peers) > 2))
        options: dict[str, Any] = {"snapshot_every": random.choice((0, 5))} if compacts else {}

        first: AnyFault
        down = 0.0
        if cause == "new member":
            options["first_members"] = len(peers)
            first = kinds.ChangeMembers(target="leader", at=self._time(at), members="+".join(self._sites))
        elif cause == "compacted log":
            trails = accepts_option(self._protocol.options_type, "trailing_entries", 5)
            options["trailing_entries" if trails and not options["snapshot_every"] else "snapshot_every"] = 5
            down = 10.0
            first = kinds.Crash(target=receiver, at=self._time(at), duration=self._time(down))
        else:
            down = random.uniform(0.5, 4)
            first = kinds.Crash(target=receiver, at=self._time(at), duration=self._time(down), disk="lose")
        return [first, self._second_fault(at + down + random.uniform(*_SECOND_FAULT_RTTS))], options

    def _second_fault(self, at: float) -> AnyFault:
        random = self._random
        *peers, receiver = self._sites
        peer = random.choice(peers)
        either = random.choice((peer, receiver))
        start = self._time(at)
        length = self._time(random.uniform(1, 10))
        candidates: list[AnyFault] = [
            kinds.Crash(target=peer, at=start),
            kinds.Crash(target=peer, at=start),
            kinds.Crash(target=either, at=start, duration=length),
            kinds.Crash(target=receiver, at=start, duration=length, disk="lose"),
            kinds.Partition(target=f"{peer}>{receiver}", at=start, duration=length),
            kinds.Partition(target=f"{receiver}>replicas", at=start, duration=length),
            kinds.Pause(target=either, at=start, duration=length),
            kinds.StallingDisk(target=either, at=start, duration=length),
        ]
        if HandOver in self._protocol.messages:
            candidates.append(kinds.HandOver(target="leader", at=start))
        return random.choice(candidates)
