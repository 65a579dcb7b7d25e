"""Warns when a failover result depends on behaviour in which the simulated protocol differs from etcd."""

from collections.abc import Mapping
from typing import Any, Final

from consensus_bench.report.formatting import display_name
from consensus_bench.report.frames import Frame

LINK_FAULTS: Final = frozenset({"partition", "flapping", "swizzle", "slow-link", "lossy-link", "dropping-link"})
DISK_FAULTS: Final = frozenset({"stalling-disk", "slow-fsync"})


def etcd_caveats(options: Mapping[str, Mapping[str, Any]], injected: Frame, trials: Frame) -> list[str]:
    """Return a warning for each difference from etcd that applies to a trial in which the leader changed.

    ``options`` is indexed by protocol. ``injected`` and ``trials`` are the rows of ``faults.csv`` and ``failover.csv``.
    """
    elected = trials.loc[trials["elect_ms"].notna(), ["protocol", "fault"]].drop_duplicates()
    links = []
    disks = []
    resubmitting: dict[bool, list[str]] = {True: [], False: []}
    for protocol, settings in options.items():
        if "resubmit_requests" in settings and (elected["protocol"] == protocol).any():
            resubmitting[settings["resubmit_requests"]].append(display_name(protocol))
        if not settings.get("check_quorum"):
            continue
        faults = injected[injected["fault"].isin(elected.loc[elected["protocol"] == protocol, "fault"])]
        kinds = set(faults.loc[faults["protocol"] == protocol, "kind"])
        like_etcd = settings.get("periodic_quorum_check", False) and not settings.get("transfer_on_step_down", True)
        if kinds & LINK_FAULTS and not like_etcd:
            links.append(display_name(protocol))
        if kinds & DISK_FAULTS and not settings.get("sync_blocks_leader"):
            disks.append(display_name(protocol))
    caveats = []
    if resubmitting[True]:
        caveats.append(
            f"{', '.join(resubmitting[True])}: requests in flight are resubmitted to the new leader. "
            "In etcd they wait for the client timeout."
        )
    if resubmitting[False]:
        caveats.append(
            f"{', '.join(resubmitting[False])}: as in etcd, requests sent to the failed leader wait for the client "
            "timeout. With closed-loop clients, downtime and election time include that timeout. To exclude it, use an "
            "open loop (--rate)."
        )
    if links:
        caveats.append(
            f"{', '.join(links)}: a leader that loses its quorum but still reaches a follower is replaced sooner than "
            "in etcd. Use raft-etcd to predict etcd's downtime (docs/internals/validation.md#etcd)."
        )
    if disks:
        caveats.append(
            f"{', '.join(disks)}: a leader with a stalled disk sends heartbeats until it steps down. etcd stops "
            "sending at once, as raft-etcd does by default (docs/internals/validation.md#etcd)."
        )
    return caveats
