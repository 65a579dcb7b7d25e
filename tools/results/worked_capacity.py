"""The generated texts of docs/guide/etcd-capacity.md."""

from tools.results.worked_commands import EXAMPLES, REGIONS, ZONES
from tools.results.worked_text import item, paragraph, require, stored_table, stored_values


def texts() -> dict[str, str]:
    maxima = stored_table("etcd_maxima").set_index(["case", "sites", "fault"]).sort_index()
    ops = maxima["max_throughput_ops"]
    crashes = stored_values("etcd-crash")
    endings = {case: {*crash["end_states"]} for case, crash in crashes.items()}
    rate = crashes["shown"]["rate"]

    lowest = ops["shown"].min()
    require(rate < lowest, "the load is below every maximum")
    require(lowest > 0.85 * ops["shown", ZONES, "none"], "distance and a lost member cost little")
    require(endings["shown"] == endings["zones"] == {"recovered"}, "every failover ends")
    impatient = crashes["impatient"]["end_states"]
    require(impatient[0] == "backlogged", "a short client timeout prevents the recovery in the figure's trial")

    large_ops, large_limit = maxima.loc[("large", REGIONS, "crash-leader@0")]
    others = [ops["large", REGIONS, "none"], *ops["large", ZONES]]
    require(large_ops < rate < min(others), "large values fail only across regions and without the leader")
    require(large_limit == "TCP window" and endings["large"] == {"backlogged"}, "the TCP window prevents the recovery")

    decision = (
        f"**Yes, across zones and across these regions, if clients wait {_timeout(crashes['shown'])} before they "
        f"retry.** The load is {100 * rate / lowest:.0f} % of the lowest maximum, and every trial catches up. "
        "With small values, distance costs latency but little throughput."
    )
    changes = [
        item(
            f"**Impatient clients.** With a timeout of {_timeout(crashes['impatient'])}, retries kept the cluster "
            f"overloaded in {impatient.count('backlogged')} of {len(impatient)} trials."
        ),
        item(
            f"**Large values.** With 16 KB, the cluster across regions takes only {large_ops:,.0f} writes/s once its "
            "leader has crashed, and never catches up. The link between the other two members is the longest, and "
            "carries only one "
            "[TCP window](../reference/scenarios.md#profiles) per round trip. Three zones of one region still suffice."
        ),
        item(
            "**A longer election timeout** builds a larger backlog. If yours is 5,000 ms, add "
            "`--election-timeout 5000,10000` to `failover`, and use `--duration 90`."
        ),
        item("**Another member down.** To crash Oregon instead, append `;crash:Oregon@0` to the list after `fault=`."),
    ]
    settings = (EXAMPLES / "etcd.toml").read_text(encoding="utf-8")
    return {"scenario": f"```toml\n{settings}```", "decision": paragraph(decision), "changes": "\n".join(changes)}


def _timeout(crash: dict[str, float]) -> str:
    return f"{crash['client_timeout_ms'] / 1000:g} s"
