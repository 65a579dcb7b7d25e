"""Describes faults and admin commands in English, for captions."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.report.common.formatting import joined
from consensus_bench.simulation.faults import kinds as k
from consensus_bench.simulation.faults.parsing import parse_fault
from consensus_bench.simulation.faults.targets import (
    CLIENTS,
    REPLICAS,
    REST,
    Selector,
    parse_links,
    parse_selector,
    sites_at,
)

ROLES: Final = {
    "leader": "the leader",
    "follower": "a follower",
    "followers": "every follower",
    "minority": "a minority of the replicas",
    "majority": "a majority of the replicas",
    "all": "every replica",
    REST: "all other sites",
    REPLICAS: "the other replicas",
    CLIENTS: "the clients",
}
"""Descriptions of the targets that are not site names."""
LEADER: Final = {
    "deaf-leader": "the leader cannot receive from other replicas",
    "mute-leader": "the leader cannot send to other replicas",
}
"""Fault presets that have their own description."""


def describe_fault(name: str, sites: Sequence[str] = ()) -> str:
    """Describe the fault spec or preset ``name``, given the replicas' ``sites``. An unknown name is returned as is."""
    if name in LEADER:
        return LEADER[name]
    try:
        fault = parse_fault(name)
        description = _on_links(fault) if isinstance(fault, k.LinkFault) else _on_replicas(fault, sites)
    except ConfigError:
        return name
    times = {"at": "at {}", "when": "when {}", "after": "{} later", "every": "every {}", "duration": "for {}"}
    timing = [template.format(getattr(fault, key)) for key, template in times.items() if getattr(fault, key)]
    if fault.times:
        timing.append(f"{fault.times} times")
    return f"{description or name} ({', '.join(timing)})" if description and timing else description or name


def _on_replicas(fault: k.Fault, sites: Sequence[str]) -> str:
    """Describe a replica fault, or return "" for an unknown kind."""
    selector = parse_selector(fault.target)
    target = _describe(selector)
    if selector.role == "sites":
        article = "every" if sum(len(sites_at(site, sites)) for site in selector.sites) > 1 else "the"
        target = f"{article} replica in {target}"
    match fault:
        case k.Crash(clients=True) if selector.role == "sites" and fault.disk != "lose":
            one = len(selector.sites) == 1
            return f"{_describe(selector)} {'fails with its' if one else 'fail with their'} clients"
        case k.Crash():
            lost = " and loses its disk" if fault.disk == "lose" else ""
            closed = " and its connections close" if fault.connections == "close" else ""
            return f"{target} crashes{lost}{closed}" + (", with the clients at its site" if fault.clients else "")
        case k.TornCrash():
            return f"{target} crashes during a write"
        case k.Pause():
            return f"{target} is paused"
        case k.SlowCpu():
            return f"the CPU of {target} takes {_longer(fault)}"
        case k.StallingDisk():
            return f"the disk of {target} stalls"
        case k.SlowFsync():
            return f"the disk of {target} takes {_longer(fault)}"
        case k.FailingFsync():
            return f"a write to the disk of {target} fails"
        case k.LyingFsync():
            return f"the disk of {target} acknowledges writes without persisting them"
        case k.ClockSkew():
            return f"the clock of {target} is {fault.offset.lstrip('-')} {'behind' if '-' in fault.offset else 'ahead'}"
        case k.ClockDrift():
            return f"the clock of {target} runs {abs(fault.ppm) / 1e4:g}% {'slow' if fault.ppm < 0 else 'fast'}"
        case k.CorruptRecord():
            if fault.records > 1:
                which = "newest records" if fault.which == "newest" else "records"
                return f"{fault.records:,} {which} on the disk of {target} are corrupted"
            which = "the newest record" if fault.which == "newest" else "a record"
            return f"{which} on the disk of {target} is corrupted"
        case k.MisdirectedWrite():
            return f"the disk of {target} misdirects a write" + ("" if fault.detected else ", undetected")
        case k.HandOver():
            return f"{target} transfers leadership" + (f" to {fault.to}" if fault.to else "")
        case k.ChangeMembers():
            return f"the membership changes to {joined(fault.sites())}"
    return ""


def _on_links(fault: k.Fault) -> str:
    """Describe a link fault, or return "" for an unknown kind."""
    links = parse_links(fault.target)
    sides = [_describe(side, " + ") for side in links.sides]
    where = f"from {sides[0]} to {sides[1]}" if links.one_way else f"between {joined(sides)}"
    if links.sides[0].role == "all":
        where = "between all sites"
    share = f"{getattr(fault, 'rate', 0) * 100:g}%"
    match fault:
        case k.Partition():
            return f"traffic is blocked {where}"
        case k.Flapping():
            return f"traffic is blocked {where} for half of every {'second' if fault.period == '1 s' else fault.period}"
        case k.Swizzle():
            return f"the links {where} are cut one by one, and restored"
        case k.SlowLink():
            return f"messages {where} take {_longer(fault)}"
        case k.LossyLink():
            return f"{share} of the packets {where} are lost and retransmitted"
        case k.DroppingLink():
            return f"{share} of the messages {where} are lost"
        case k.DuplicatingLink():
            return f"{share} of the messages {where} arrive twice, up to {fault.delay} apart"
        case k.ReorderingLink():
            return f"{share} of the messages {where} are reordered by a delay of up to {fault.delay}"
    return ""


def _describe(selector: Selector, between: str = "") -> str:
    """Describe a target. ``between`` replaces the usual separators in a list of sites."""
    if selector.role == "sites":
        return between.join(selector.sites) if between else joined(selector.sites)
    if selector.role == "any":
        return "one replica" if selector.many == 1 else f"a group of {selector.many} replicas"
    return ROLES[selector.role]


def _longer(fault: k.SlowLink | k.SlowCpu | k.SlowFsync) -> str:
    factor = f"{fault.factor:g} times as long" if fault.factor > 1 else ""
    delay = f"{fault.delay} longer" if fault.time_ns("delay") else ""
    return " and ".join(filter(None, (factor, delay)))
