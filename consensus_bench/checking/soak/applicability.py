"""What a protocol must declare for each liveness scenario and invariant of a soak to apply to it."""

from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

from consensus_bench.checking.soak.bad_replica import BAD_LINKS, BAD_MACHINE
from consensus_bench.checking.soak.faults import changes_members
from consensus_bench.checking.soak.healthy_sites import ISOLATED_LEASEHOLDER, ONE_WAY_CUTS
from consensus_bench.checking.soak.scenarios import read_modes
from consensus_bench.checking.soak.sizes import FAULT_DURING_COPY
from consensus_bench.contract import Replica
from consensus_bench.contract.options import accepts_option

GUARDS: Final[dict[str, Any]] = {"pre_vote": True, "check_quorum": True}
"""The options without which a leader-based protocol need not survive a partial partition."""


class _Need(NamedTuple):
    """A declaration. ``text`` names it after the word "without"."""

    text: str
    is_met: Callable[[type[Replica]], bool]


def _has_options(protocol: type[Replica], value: object, *names: str) -> bool:
    return all(accepts_option(protocol.options_type, name, value) for name in names)


_ADOPTS: Final = _Need("adopts", lambda protocol: bool(protocol.adopts))
_COPIES: Final = _Need("copies_state = True", lambda protocol: protocol.copies_state)
_GRAPH: Final = _Need('decides = "graph"', lambda protocol: protocol.decides == "graph")
_GUARDED: Final = _Need(
    "the options pre_vote and check_quorum",
    lambda protocol: not protocol.has_leader or _has_options(protocol, True, *GUARDS),
)
_LEADER: Final = _Need("a leader", lambda protocol: protocol.has_leader)
_LEADERLESS: Final = _Need("has_leader = False", lambda protocol: not protocol.has_leader)
_LEASES: Final = _Need('the option reads = "lease"', lambda protocol: "lease" in read_modes(protocol))
_MEMBERS: Final = _Need("the message ChangeMembers", changes_members)
_READ_INDEX: Final = _Need('the option reads = "index"', lambda protocol: "index" in read_modes(protocol))
_READ_MODES: Final = _Need("several values of the option reads", lambda protocol: len(read_modes(protocol)) > 1)
"""Other protocols may drop requests at a failover and rely on client retries."""
_REPAIRS: Final = _Need("repairs_disks = True", lambda protocol: protocol.repairs_disks)
_SNAPSHOTS: Final = _Need("the option snapshot_every", lambda protocol: _has_options(protocol, 2, "snapshot_every"))
_UNHOSTED: Final = _Need("a Python class in place of the host", lambda protocol: not protocol.host_spec)
"""A host cannot limit its messages by size, because its payloads omit the values (docs/guide/hosts.md#limits)."""

SCENARIO_NEEDS: Final[dict[str, tuple[_Need, ...]]] = {
    "reads-at-failover": (_READ_MODES,),
    "leases": (_LEASES,),
    "minority-down": (),
    "partial-partition": (_GUARDED,),
    "repair-under-load": (_REPAIRS,),
    "unreadable-records": (_REPAIRS,),
    "repair-after-membership-change": (_REPAIRS, _MEMBERS),
    BAD_LINKS: (_GUARDED,),
    BAD_MACHINE: (_GUARDED,),
    "catch-up-on-slow-link": (_GUARDED,),
    "large-snapshot": (_GUARDED, _SNAPSHOTS),
    "backlog-after-outage": (_GUARDED, _UNHOSTED),
    "catch-up-of-small-commands": (_GUARDED,),
    ONE_WAY_CUTS: (_LEADERLESS,),
    ISOLATED_LEASEHOLDER: (_LEASES,),
    FAULT_DURING_COPY: (_GUARDED, _REPAIRS, _COPIES),
}
"""By kind of liveness scenario. A scenario is built only for a protocol that meets its needs."""

INVARIANT_NEEDS: Final[dict[str, tuple[_Need, ...]]] = {
    "elections": (_ADOPTS,),
    "restarted leaders": (_ADOPTS,),
    "reads": (_LEADER, _READ_INDEX),
    "conflicts": (_GRAPH,),
    "fresh instances": (_GRAPH,),
    "current ballots": (_GRAPH,),
}
"""Explains why the schedules did not evaluate an invariant. Whether they did is recorded as they run."""


def missing(needs: Sequence[_Need], protocol: type[Replica]) -> str:
    """Name those of the ``needs`` that ``protocol`` does not meet, or return ""."""
    return ", and ".join(need.text for need in needs if not need.is_met(protocol))
