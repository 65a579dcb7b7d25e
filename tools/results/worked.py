"""Fill the manual's worked pages from results/worked. A decision that the results do not support is an error."""

from collections.abc import Mapping
from typing import Any

import pandas as pd

from consensus_bench.inputs.disks.query_results import WEEK_QUERY
from consensus_bench.report.formatting import seconds
from tools.results import real_code, worked_capacity, worked_leaderless, worked_paxos, worked_replacement
from tools.results.pages import ROOT, replace_block
from tools.results.worked_commands import EXAMPLES
from tools.results.worked_text import item, output_blocks, paragraph, require, stored_table, stored_values


def _etcd() -> dict[str, str]:
    values = stored_values("kubernetes-etcd")
    default, chosen, longer = values["timeouts"]
    require(chosen["chosen"], "the middle timeout is best")
    timeout_ms = chosen["election_timeout_ms"]
    is_daily = default["elections_per_day"] >= 1
    require(is_daily and 0 < chosen["elections_per_day"] <= 0.5, "daily elections become days apart")
    saved_s = chosen["failing_s_per_month"] - longer["failing_s_per_month"]
    require(saved_s >= 1, "the longest timeout saves some time")

    decision = (
        f"**Use an election timeout of at least {timeout_ms:,} ms; if yours is longer, keep it.** "
        "Against etcd's default, the estimate of needless elections falls from "
        f"{default['elections_per_day']:.0f} a day to one in {1 / chosen['elections_per_day']:.0f} days. "
        f"The cost is that an election after a crash takes {chosen['crash_downtime_s']:.1f} s instead of "
        f"{default['crash_downtime_s']:.1f} s. "
        f"A timeout of {longer['election_timeout_ms']:,} ms would save only another {saved_s:.0f} s of failed "
        "writes a month."
    )
    arguments = (
        "```yaml\n"
        "etcd:\n  local:\n    extraArgs:\n"
        f'    - {{name: heartbeat-interval, value: "{values["heartbeat_ms"]}"}}\n'
        f'    - {{name: election-timeout, value: "{timeout_ms}"}}\n'
        '    - {name: pre-vote, value: "true"}\n'
        "```"
    )
    query = WEEK_QUERY.replace(" 'query", " \\\n      'query")
    return {"query": f"    {query}", "decision": paragraph(decision), "kubeadm": arguments}


def _storms() -> str:
    return (ROOT / "results/storms/loads.md").read_text(encoding="utf-8").strip()


def _consul() -> dict[str, str]:
    values = stored_values("two-data-centres")
    tuned = values["tuned"]
    default = values["default"]
    require(values["settings"] == ["performance { raft_multiplier = 1 }"], "the lowest multiplier suits the network")
    tuned_ms = tuned["lost_users"]["median_ms"]
    default_ms = default["lost_users"]["median_ms"]
    require(tuned["lost_users"]["worst_ms"] < default_ms, "the multiplier shortens the downtime in every trial")
    require(len(tuned["next_leaders"]) == 3, "each remaining server can win the election")

    decision = (
        "**Run two servers in each data centre and one in the cloud, with `raft_multiplier = 1`.** If dc1 fails, "
        f"the average user's writes then stop for {seconds(tuned_ms)} instead of {seconds(default_ms)}. "
        "Any of the three remaining servers can become the leader. If the tie-breaker does, move the leader to dc2."
    )
    pings = (EXAMPLES / "pings.csv").read_text(encoding="utf-8")
    return {"pings": f"```csv\n{pings}```", "decision": paragraph(decision)}


def _means(row: Mapping[str, Any]) -> str:
    return f"{row['mean_ms']['epaxos']:.0f} against {row['mean_ms']['raft']:.0f} ms"


def _first_rate_behind(statistic: str) -> float:
    """Return the lowest measured rate at which EPaxos is slower than Raft."""
    rows = stored_table("hot_key")
    ms = rows[rows["measure"] == statistic].pivot(index="rate", columns="protocol")
    is_behind = ms["low", "epaxos"] > ms["high", "raft"]  # beyond the noise of the seeds
    require(is_behind.is_monotonic_increasing and is_behind.nunique() == 2, f"the curves of {statistic} cross once")
    return float(ms.index[is_behind][0])


def _several_keys() -> str:
    rows = stored_table("several_keys").query("measure == 'mean_ms'")
    ms = rows.pivot(index=["zipf_constant", "keys_per_command"], columns="protocol")
    raft_ms = ms["value", "raft"]
    require(raft_ms.max() < 1.01 * raft_ms.min(), "further keys do not slow Raft")

    leads = (ms["high", "epaxos"] < ms["low", "raft"]).unstack()  # beyond the noise of the seeds
    low, middle, high = leads.index
    most = leads.columns[-1]
    require(leads[1].all() and leads.loc[low].all(), "EPaxos leads with one key, and with the lowest skew")
    ends = {skew: leads.loc[skew].idxmin() for skew in (middle, high)}
    require(not any(leads.loc[skew, end:].any() for skew, end in ends.items()), "a higher skew ends the lead for good")

    one_written = (
        stored_table("read_keys").query("measure == 'mean_ms'").pivot(index=ms.index.names, columns="protocol")
    )
    still_leads = (one_written["high", "epaxos"] < one_written["low", "raft"]).unstack()
    require(not still_leads.loc[[middle, high], most].any(), "keys that are only read end the lead too")
    return paragraph(
        f"With a skew of {middle:g}, EPaxos' lead in the mean is gone at {ends[middle]} keys, and at {most} it takes "
        f"{ms.loc[(middle, most), ('value', 'epaxos')]:.0f} ms against Raft's {raft_ms[middle, most]:.0f} ms. With "
        f"YCSB's skew of {high:g}, the lead is gone at {ends[high]} keys. With {low:g}, it still holds at {most}. "
        f"Writing one key and only reading the others helps little, because other commands write those: the lead ends "
        f"at {still_leads.loc[middle].idxmin()} keys with {middle:g}, and at {still_leads.loc[high].idxmin()} with "
        f"{high:g}."
    )


def _leaderless() -> dict[str, str]:
    rows = stored_values("leaderless")
    verdicts = [rows[key]["verdict"] for key in ("execute", "hot_key", "best_sites")]
    require(verdicts == ["epaxos", "raft", "tie"], "EPaxos wins, but not with a hot key or at the best sites")
    reads = rows["read"]
    is_raft_ahead = reads["mean_ms"]["raft"] < reads["mean_ms"]["epaxos"]
    require(reads["verdict"] == "trade-off" and is_raft_ahead, "Raft's reads have the lower mean and the higher p99")

    curve = (
        f"On a key with {_first_rate_behind('mean_ms'):g} writes per second, EPaxos' mean exceeds Raft's. Its p99 "
        f"exceeds Raft's at a rate of only {_first_rate_behind('p99_ms'):g} per second. EPaxos wins the example "
        "because few operations touch the hot key."
    )
    decision = (
        "**Here EPaxos is worth it, if the replicas must stay at these sites.** An operation takes "
        f"{_means(rows['execute'])} on average."
    )
    changes = [
        item(f"**Optimal placement.** The protocols then tie ({_means(rows['best_sites'])}), so Raft is enough."),
        item("**A busy key.** Raft wins with 25 % on the hot key."),
        item("**Transactions.** [A few skewed keys](#several-keys) per command end EPaxos' lead."),
        item("**90 % reads.** Raft [then](findings.md) has the lower mean, and EPaxos still the lower p99."),
        item("**No leases.** If you cannot bound clock drift, Raft needs slower reads: `--set raft.reads=index`."),
        item("**Users near one site.** A leader there is as close to them as any EPaxos replica."),
    ]
    texts = {"curve": paragraph(curve), "keys": _several_keys(), "decision": paragraph(decision)}
    return texts | {"changes": "\n".join(changes)}


def blocks() -> dict[str, dict[str, str]]:
    """Return the generated texts, by the path of their page and the name of their block."""
    models = real_code.real_code_table(pd.read_csv(real_code.FILE))
    pages = {
        "kubernetes-etcd": _etcd(),
        "etcd-capacity": worked_capacity.texts(),
        "replacing-a-replica": worked_replacement.texts(),
        "two-data-centres": _consul(),
        "raft-or-multi-paxos": worked_paxos.texts(),
        "leaderless": _leaderless() | worked_leaderless.texts() | {"models": models},
    }
    worked = {f"docs/guide/{page}.md": output_blocks(page) | texts for page, texts in pages.items()}
    return worked | {"docs/guide/retry-storms.md": {"storms": _storms()}}


if __name__ == "__main__":
    for path, generated in blocks().items():
        for name, text in generated.items():
            replace_block(ROOT / path, name, text)
