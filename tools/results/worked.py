"""Fill the manual's worked pages from results/worked. A decision that the results do not support is an error."""

from __future__ import annotations

import json
import textwrap
from collections.abc import Mapping
from typing import Any, Final

import pandas as pd

from consensus_bench.inputs.disks.query_results import WEEK_QUERY
from consensus_bench.report.common.formatting import seconds
from tools.results.pages import ROOT, replace_block
from tools.results.worked_runs import COMMANDS, EXAMPLES, FOLDER

_SHOWN: Final = {
    "kubernetes-etcd": ("in the flags", "Election timeout for", "fsyncs took over", "Writes stop", "silent server"),
    "two-data-centres": ("Place the replicas", "in the configuration", "Writes stop", "silent server", "no witnesses"),
    "leaderless": ("is faster overall", "with batching", "after a crash"),
}
"""A phrase of each paragraph of the output that the page shows."""


def excerpt(page: str, output: str) -> str:
    """Return the paragraphs of ``output`` that the page shows."""
    paragraphs = output.split("\n\n")
    shown = [each for each in paragraphs if any(phrase in each for phrase in _SHOWN[page])]
    counts = {sum(phrase in each for each in paragraphs) for phrase in _SHOWN[page]}
    _require(counts == {1}, f"the output of {page} has the paragraphs that its page shows")
    return "\n\n".join(shown)


def stored_output(page: str) -> str:
    return (FOLDER / f"{page}.txt").read_text(encoding="utf-8")


def _require(holds: bool, claim: str) -> None:
    if not holds:
        raise ValueError(f"the results do not support that {claim}")


def _command_and_output(page: str) -> str:
    command = " \\\n        ".join(COMMANDS[page])
    return f"    consensus-bench {command}\n\n```\n{excerpt(page, stored_output(page))}\n```"


def _values(page: str) -> Any:
    return json.loads((FOLDER / f"{page}.json").read_bytes())


def _paragraph(text: str, indent: str = "") -> str:
    return textwrap.fill(text, 120, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)


def _item(text: str) -> str:
    return _paragraph(f"- {text}", "  ")


def _etcd() -> dict[str, str]:
    values = _values("kubernetes-etcd")
    default, chosen, longer = values["timeouts"]
    _require(chosen["chosen"], "the middle timeout is best")
    timeout_ms = chosen["election_timeout_ms"]
    is_daily = default["elections_per_day"] >= 1
    _require(is_daily and 0 < chosen["elections_per_day"] <= 0.5, "daily elections become days apart")
    saved_s = chosen["failing_s_per_month"] - longer["failing_s_per_month"]
    _require(saved_s >= 1, "the longest timeout saves some time")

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
    return {"query": f"    {query}", "decision": _paragraph(decision), "kubeadm": arguments}


def _consul() -> dict[str, str]:
    values = _values("two-data-centres")
    tuned = values["tuned"]
    default = values["default"]
    _require(values["settings"] == ["performance { raft_multiplier = 1 }"], "the lowest multiplier suits the network")
    _require(
        all(tuned[group]["worst_ms"] < default[group]["median_ms"] for group in ("lost_users", "other_users")),
        "the multiplier shortens the downtime of all users",
    )
    _require(len(tuned["next_leaders"]) == 3, "each remaining server can win the election")

    decision = (
        "**Run two servers in each data centre and one in the cloud, with `raft_multiplier = 1`.** If dc1 fails, "
        f"writes in dc2 then stop for {seconds(tuned['other_users']['median_ms'])} instead of "
        f"{seconds(default['other_users']['median_ms'])}. Users left in dc1 wait for "
        f"{seconds(tuned['lost_users']['median_ms'])} instead of {seconds(default['lost_users']['median_ms'])}. "
        "Any of the three remaining servers can become the leader. If the tie-breaker does, move the leader to dc2."
    )
    pings = (EXAMPLES / "pings.csv").read_text(encoding="utf-8")
    return {"pings": f"```csv\n{pings}```", "decision": _paragraph(decision)}


def _means(row: Mapping[str, Any]) -> str:
    return f"{row['mean_ms']['epaxos']:.0f} against {row['mean_ms']['raft']:.0f} ms"


def _first_rate_behind(statistic: str) -> float:
    """Return the lowest measured rate at which EPaxos is slower than Raft."""
    ms = pd.read_csv(FOLDER / "hot_key.csv").pivot(index="rate", columns="protocol", values=statistic)
    is_behind = ms["epaxos"] > ms["raft"]
    _require(is_behind.is_monotonic_increasing and is_behind.nunique() == 2, f"the curves of {statistic} cross once")
    return float(ms.index[is_behind][0])


def _leaderless() -> dict[str, str]:
    rows = _values("leaderless")
    verdicts = [rows[key]["verdict"] for key in ("execute", "hot_key", "best_sites")]
    _require(verdicts == ["epaxos", "raft", "tie"], "EPaxos wins, but not with a hot key or at the best sites")
    reads = rows["read"]
    is_raft_ahead = reads["mean_ms"]["raft"] < reads["mean_ms"]["epaxos"]
    _require(reads["verdict"] == "trade-off" and is_raft_ahead, "Raft's reads have the lower mean and the higher p99")

    curve = (
        f"On a key with {_first_rate_behind('mean_ms'):g} writes per second, EPaxos' mean exceeds Raft's. Its p99 "
        f"already does with {_first_rate_behind('p99_ms'):g}. EPaxos wins the example because few operations touch "
        "the hot key."
    )
    decision = (
        "**Here EPaxos is worth it, if the replicas must stay at these sites.** An operation takes "
        f"{_means(rows['execute'])} on average. A crash needs no election, but still stalls the hot key."
    )
    changes = [
        _item(f"**Free placement.** At the best sites, they tie ({_means(rows['best_sites'])}), so Raft is enough."),
        _item("**A busy key.** Raft wins with 25 % on the hot key."),
        _item("**90 % reads.** Raft [then](findings.md) has the lower mean, and EPaxos still the lower p99."),
        _item("**No leases.** Raft's fast reads need bounded clock drift; otherwise add `--set raft.reads=index`."),
        _item("**Users near one site.** A leader there spares them the detour."),
    ]
    return {"curve": _paragraph(curve), "decision": _paragraph(decision), "changes": "\n".join(changes)}


def blocks() -> dict[str, dict[str, str]]:
    """Return the generated texts, by the path of their page and the name of their block."""
    pages = {"kubernetes-etcd": _etcd(), "two-data-centres": _consul(), "leaderless": _leaderless()}
    return {f"docs/{page}.md": {"output": _command_and_output(page), **texts} for page, texts in pages.items()}


if __name__ == "__main__":
    for path, generated in blocks().items():
        for name, text in generated.items():
            replace_block(ROOT / path, name, text)
