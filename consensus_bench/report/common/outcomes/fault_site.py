"""Keeps the latency at the fault's site apart from that at the others, where no client would see their mean.

``rows`` have one fault's trials, with a row for each client site.
"""

from typing import Final

from consensus_bench.report.frames import Frame, Series

ON_FAULTY_LINKS: Final = "on_faulty_links"
"""The column that the trials of a link fault around one replica have: whether the fault names the site's nearest."""
_FAR_SLOWER: Final = 2
"""The site of a fault gets its own latency rows if it ends up this many times as slow as before, and as the others."""


def latency_groups(rows: Frame) -> dict[str, Frame]:
    """Split ``rows`` if the fault's site varies between trials, or if it alone ends up far slower than before."""
    hit = rows[is_at_fault(rows)]
    others = rows[~is_at_fault(rows)]
    if not (len(hit) and len(others)):
        return {}
    varies = is_at_fault(rows).groupby([rows["protocol"], rows["site"]]).nunique().gt(1).any()
    return {"the fault's site": hit, "the other sites": others} if varies or slows_only_its_site(rows) else {}


def slows_only_its_site(rows: Frame) -> bool:
    """Whether, under some protocol, the fault's site is far slower than before and than the others."""
    hit = rows[is_at_fault(rows)].groupby("protocol")[["before_ms", "after_ms"]].mean()
    others_ms = rows[~is_at_fault(rows)].groupby("protocol")["after_ms"].mean()
    return bool(
        (hit["after_ms"].gt(_FAR_SLOWER * hit["before_ms"]) & hit["after_ms"].gt(_FAR_SLOWER * others_ms)).any()
    )


def with_and_without_fault(rows: Frame, name: str) -> dict[str, Frame]:
    """Label the ``rows`` of one protocol at the site ``name``. If only some trials hit it, they get a label apart."""
    is_hit = is_at_fault(rows)
    if is_hit.nunique() == 2:
        return {name: rows[~is_hit], f"{name}, with the fault": rows[is_hit]}
    return {name: rows} if len(rows) else {}


def is_at_fault(rows: Frame) -> Series:
    """Mark the rows of the fault's site."""
    return rows.reindex(columns=["crashed", "lost_replica", ON_FAULTY_LINKS]).eq(1).any(axis="columns")
