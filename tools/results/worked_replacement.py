"""The generated texts of docs/guide/replacing-a-replica.md, apart from its retry storms."""

import math
from typing import Final

import pandas as pd

from consensus_bench.report.common.outcomes.impact import downtime, median_trial
from tools.results.pages import table
from tools.results.worked_text import item, paragraph, require, stored_table

_LEADERS: Final = ["multi-paxos", "raft"]
_SECOND_FAULTS: Final = {
    "three-follower": ("3", "Oregon"),
    "three-leader": ("3", "Virginia, the leader"),
    "five-follower": ("5", "Oregon"),
    "five-leader": ("5", "Virginia, the leader"),
}


def _span(times_ms: pd.Series) -> str:
    """Give the range of the protocols' times."""
    low, high = downtime(times_ms.min()), downtime(times_ms.max())
    return f"{low} s" if low == high else f"{low} to {high} s"


def _growth() -> str:
    rows = stored_table("replacement_times")
    require(rows["caught_up"].all(), "the replica catches up at every size and rate")
    ms = rows.set_index(["rate", "state_gb", "protocol"])["catch_up_ms"].sort_index()
    rates, sizes, _ = (ms.index.unique(level) for level in range(3))
    idle, busy = ms[rates[0]], ms[rates[-1]]
    per_gb = idle / idle.index.get_level_values("state_gb")
    require(per_gb.max() < 1.3 * per_gb.min(), "the time is in proportion to the size")
    factors = busy[sizes[-1]] / idle[sizes[-1]]
    require(factors.min() > 1.5, "writes prolong the catch-up")
    require(busy[sizes[-1]].idxmin() == "epaxos", "EPaxos catches up first under many writes")
    return paragraph(
        f"At {rates[0]} writes per second, each GB takes {_span(per_gb)}. The writes during the copy must be fetched "
        f"after it, while more arrive. At {rates[-1]} per second, {sizes[-1]:g} GB therefore take "
        f"{_span(busy[sizes[-1]])} instead of {_span(idle[sizes[-1]])}. The lower end is EPaxos'."
    )


def _medians() -> pd.DataFrame:
    """Return each protocol's median times, by case."""
    rows = stored_table("replacement_cases")
    is_known = rows["caught_up"].eq(1) | rows["catch_up_ms"].eq(math.inf)
    require(is_known.all(), "no time is only a lower bound")
    return rows.groupby(["case", "protocol"])[["catch_up_ms", "other_sites_ms"]].agg(median_trial)


def texts() -> dict[str, str]:
    """Return the generated texts by the name of their block."""
    medians = _medians()
    caught_up, down = medians["catch_up_ms"], medians["other_sites_ms"]
    usual = caught_up["shown"]
    require(not down["shown"].any(), "the other sites keep being served")
    require(usual.max() < 1.25 * usual.min(), "the protocols take about as long")
    for case in ("three-follower", "three-leader"):
        require((down[case] > caught_up[case] / 2).all(), "three replicas are down until the copy has arrived")
    require(caught_up["three-leader"].min() > 1.5 * caught_up["three-follower"].max(), "the copy starts again")
    require(down[["five-follower", "five-leader"]].max() < 4000, "five replicas need at most an election")
    require(caught_up["too-early"].eq(math.inf).all(), "one intact replica of three cannot repair another")
    one_down = caught_up["five-too-early"]
    require(one_down["epaxos"] == math.inf, "the repair of EPaxos needs all other replicas")
    require(one_down[_LEADERS].max() < 1.25 * one_down[_LEADERS].min() < math.inf, "three intact replicas suffice")
    far = caught_up["far-leader"]
    require(far["raft"] > 1.25 * far.drop("raft").max(), "Raft's copy comes from the distant leader")
    require(caught_up["zones"].max() < usual.min() / 2, "a copy within a region is much faster")
    require(caught_up["kept-disk"].max() < usual.min() / 5, "a replica with its disk needs no copy")

    rows = [(*labels, _span(down[case]), _span(caught_up[case])) for case, labels in _SECOND_FAULTS.items()]
    decision = (
        f"**Here a replacement takes {_span(usual)} under any of the three protocols.** With three replicas, a second "
        "crash in that time stops all writes until the copy has arrived. If you cannot accept that, run five."
    )
    changes = [
        item(
            f"**One region.** Between three zones, the NIC limits the copy, and it takes {_span(caught_up['zones'])}."
        ),
        item(
            "**A distant leader.** Raft's leader sends the copy, whereas the others take it from the nearest peer. "
            f"With the leader in Oregon and 10 writes per second, Raft takes {_span(far[['raft']])}, and they take "
            f"{_span(far.drop('raft'))}."
        ),
        item(
            f"**The disk survives.** The replica fetches only what it missed, in {_span(caught_up['kept-disk'])}. If "
            "it has [missed too much](state.md#who-needs-a-copy), it needs the copy too."
        ),
        item(
            "**A replica is already down.** With three replicas, the empty one then never rejoins. With five, the "
            f"three intact ones [repair it](../internals/resilience.md#disk-repair): Raft and Multi-Paxos take "
            f"{_span(one_down[_LEADERS])} at 10 writes per second. This implementation of EPaxos waits for the fifth."
        ),
        item("**Your link and disk.** [The lowest of several rates](state.md#how-long-a-copy-takes) limits a copy."),
        item("**Real code** can be [several times slower](../internals/validation.md#replacing-a-member)."),
    ]
    return {
        "growth": _growth(),
        "second": table(["Replicas", "Second crash", "Other sites are down for", "Time to catch up"], rows, 2),
        "decision": paragraph(decision),
        "changes": "\n".join(changes),
    }
