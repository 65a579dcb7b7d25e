"""A leader's maximum throughput: as the search finds it, and in closed form from the round trips and the profile."""

from consensus_bench.experiments.throughput.findings import Findings
from consensus_bench.experiments.throughput.run import searches
from consensus_bench.measure.execution import measure
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.throughput import make_throughput

HEADERS = 200
"""Bytes per replicated command, including its commit notice."""


def search_for(protocol, **settings):
    return searches(prepare(make_throughput({"protocols": [protocol], "load_rates": [], **settings})))[0]


def findings_of(search):
    return Findings(search, measure)


def closed_form(search):
    """Return the highest load that the leader's NIC, CPU and disk, a quorum and each forwarding link carry.

    Every other follower takes what its link and disk carry. It holds without batching, and with reads through the log.
    """
    settings = search.settings(1.0)
    geography, workload, leader = settings.geography, settings.workload, settings.first_leader
    profiles = [settings.profile.at(geography.places[place]) for place in geography.replicas]
    own = profiles[leader]
    written, read = (1 - workload.reads) * workload.size, workload.reads * workload.size
    shares = dict(zip(geography.clients, search.setup.shares, strict=True))

    limits = [125_000 * own.disk_mbps / written]
    followers = []  # (the load at which it keeps up, its link's bytes per second, the bytes of responses per operation)
    for follower, place in enumerate(geography.replicas):
        if follower == leader:
            continue
        home = geography.replicas[leader]
        rtt_s = (geography.one_way_ns[home][place] + geography.one_way_ns[place][home]) / 1e9
        link = min(1024 * own.tcp_window_kb / rtt_s, 125_000 * own.link_mbps or 1e18)
        share = shares.get(place, 0) / sum(shares.values())
        disk_ops = 125_000 * profiles[follower].disk_mbps / written
        followers.append((min(link / (written + HEADERS + share * read), disk_ops), link, share * read, disk_ops))
        if share:
            limits += [link / (share * (written + HEADERS / 2)), link / (share * read or 1e-9)]

    quorum = (len(followers) + 1) // 2
    limits.append(sorted(followers, reverse=True)[quorum - 1][0])

    def carried(load):
        """Return the commands per second that each follower gets."""
        return [
            min(load, disk_ops, (link - load * responses) / (written + HEADERS))
            for _, link, responses, disk_ops in followers
        ]

    def nic_bytes(load):
        return sum(carried(load)) * (written + HEADERS) + load * read

    def cpu_us(load):
        exchange_us = own.receive_us + own.send_us + own.byte_ns / 1000 * written
        return sum(carried(load)) * exchange_us + load * (exchange_us + own.execute_us + own.byte_ns / 1000 * read)

    load = 1.0
    while load < min(limits) and nic_bytes(load) < 125_000 * own.bandwidth_mbps and cpu_us(load) < 1e6:
        load *= 1.001
    return load
