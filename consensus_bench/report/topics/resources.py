"""What the runs that measured latency cost: messages, bytes and fsyncs per command, and each replica's utilization."""

from collections.abc import Callable, Sequence
from typing import Final

from consensus_bench.report.estimates import of_seeds
from consensus_bench.report.frames import Frame, split_by
from consensus_bench.report.model import Estimate, Measure, Row, Topic

_COSTS: Final = {
    "messages_per_commit": ("messages sent", 2),
    "bytes_per_commit": ("bytes sent", 0),
    "fsyncs_per_commit": ("fsyncs", 2),
    "leader_messages_per_commit": ("messages in and out, busiest replica", 2),
}
_UTILIZATIONS: Final = tuple(
    Measure(key=f"{key}_utilisation", name=name, number=lambda share: f"{100 * share:.1f}", unit="%")
    for key, name in (("cpu", "CPU"), ("network_card", "network"), ("disk", "disk"))
)


def cost_topic(costs: Frame, protocols: Sequence[str]) -> Topic:
    """Return a row for each cost in ``costs.csv``."""
    rows = []
    for key, (label, digits) in _COSTS.items():
        measure = Measure(key=key, name="", number=f"{{:,.{digits}f}}".format)
        rows.append(Row(condition="costs", label=label, measures=(measure,), cells=_cells(costs, [key], protocols)))
    return Topic(metric="resources", heading="per committed command", rows=tuple(rows), deciding=())


def utilization_topic(resources: Frame, protocols: Sequence[str], city: Callable[[str], str]) -> Topic:
    """Return a row for the site of each replica in ``resources.csv``."""
    columns = [each.key.removesuffix("_utilisation") for each in _UTILIZATIONS]
    rows = [
        Row(
            condition="utilization",
            label=city(site),
            measures=_UTILIZATIONS,
            cells=_cells(own, columns, protocols),
            site=site,
        )
        for site, own in split_by(resources, "site").items()
    ]
    return Topic(metric="resources", heading="replica", rows=tuple(rows), deciding=())


def _cells(rows: Frame, columns: Sequence[str], protocols: Sequence[str]) -> dict[str, tuple[Estimate, ...]]:
    means = rows.groupby(["protocol", rows["seed"].astype(int)])[[*columns]].mean()
    return {
        name: tuple(of_seeds(means[column][name].to_dict(), is_steady=False) for column in columns)
        for name in protocols
        if name in means.index
    }
