"""etcd's election timeout for the scraped disk: the advice and its table, for the terminal, the page and the JSON.

The evidence decides how much is said. A short scrape gets no figure per day or month, and no verdict on the disk.
"""

import math
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Any, Final

import msgspec

from consensus_bench.contract.text import joined
from consensus_bench.inputs.disks.query_results import WEEK_QUERY
from consensus_bench.inputs.disks.stalls import MemberStalls, Stalls
from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.planner.report.names import span
from consensus_bench.planner.systems.etcd_timeout import ABOUT_A_WEEK, NOTICED, TOLERATED_S, Choice, Estimate
from consensus_bench.planner.systems.settings import ETCD_DEFAULT_MS, ETCD_MAX_ELECTION_MS
from consensus_bench.planner.systems.stall_evidence import ABOUT_A_DAY, DAY, Evidence, Member
from consensus_bench.report.document.blocks import (
    Part,
    Table,
    Text,
    paragraphs,
)
from consensus_bench.report.formatting import seconds
from consensus_bench.report.notes import Note, as_notes
from consensus_bench.simulation.profiles import Profile

DISK_KEY: Final = "disk"
_TITLE: Final = "Election timeout for etcd on this disk"
_RATE_KEYS: Final = ("elections_per_day", "elections_per_day_range", "failing_s_per_month")
_ADVISED_P99_MS: Final = 10
"""For the fsyncs of the WAL, in etcd's FAQ."""
_BUCKET_SLACK: Final = 1.05
"""A bucket that ends at 1,024 ms is no evidence of an fsync over 1,000 ms."""
_UPPER_BOUND: Final = "That is an upper bound: finding the same leader again counts too."


def disk_section(choice: Choice, profile: Profile, disks: Sequence[Stalls] = ()) -> Part | None:
    """The advice for a measured disk. If its stalls have no rate, the section has only the query that gives one."""
    if choice.evidence is None:
        return _without_counters(choice, profile) if profile.fsync_percentiles_ms else None

    evidence = choice.evidence
    query = Text(WEEK_QUERY if _needs_a_week(choice, evidence) else "", "command")
    text = [
        *as_notes(_longer_fsyncs(choice, disks), "condition"),
        *_why_no_longer(choice),
        *as_notes(_worse_members(choice, evidence), "condition"),
        *as_notes(_leader_changes(choice, evidence), "warning" if choice.conflict else "condition"),
        *as_notes(_caveats(choice, evidence), "condition"),
    ]
    advice = Text(_advice(choice, evidence), "lead")
    return Part(DISK_KEY, _TITLE, [advice, query, _table(choice, evidence), *paragraphs(text)])


def choice_as_data(choice: Choice, disks: Sequence[Stalls]) -> dict[str, Any]:
    """The key "etcd_timeout" of ``plan.json``. Its "table" is the one shown, with null for the rates that it omits."""
    table = [_row_as_data(choice, each) for each in choice.estimates]
    query = WEEK_QUERY if choice.evidence is None or _needs_a_week(choice, choice.evidence) else None
    return {**msgspec.to_builtins(choice), "table": table, "query": query, "disks": [*map(_disk_as_data, disks)]}


def _row_as_data(choice: Choice, row: Estimate) -> dict[str, Any]:
    return {
        "election_timeout_ms": row.election_timeout_ms,
        "chosen": row.election_timeout_ms == choice.election_timeout_ms,
        **{key: getattr(row, key) if choice.has_rates else None for key in _RATE_KEYS},
        "crash_downtime_s": row.crash_downtime_s,
        "shortest_lease_s": row.shortest_lease_s,
        "request_timeout_s": row.request_timeout_s,
    }


def _disk_as_data(disk: Stalls) -> dict[str, Any]:
    writes = MemberStalls.of(disk).writes_above
    return {**disk._asdict(), "above": [*disk.above.items()], "writes_above": writes and [*writes.items()]}


def _without_counters(choice: Choice, profile: Profile) -> Part:
    percentiles = profile.fsync_percentiles_ms or ()
    slowest_ms = max(ms for _, ms in percentiles)
    p99_ms = max((ms for percent, ms in percentiles if percent <= 99), default=0)

    if slowest_ms > choice.election_timeout_ms:
        timeout = f"{choice.election_timeout_ms:,} ms"
        fact = f"{profile.name} has fsyncs of up to {seconds(slowest_ms)}, which can cause elections at {timeout}."
        advice = ""
    else:
        fact = f"{profile.name} does not say how often the disk stalls."
        advice = _setting(choice)
    if p99_ms > _ADVISED_P99_MS:
        advice += f" Get a faster disk: the p99 reaches {rounded(p99_ms)} ms, and etcd advises {_ADVISED_P99_MS} ms."
    advice += (
        " Choosing a longer timeout needs etcd's raw counters, without increase() or rate(). "
        "Give this query's result as --profile:"
    )
    return Part(DISK_KEY, _TITLE, [Text(Note(fact, advice.lstrip()), "lead"), Text(WEEK_QUERY, "command")])


def _needs_a_week(choice: Choice, evidence: Evidence) -> bool:
    return choice.verdict == "too short" or (choice.verdict == "raise" and evidence.seconds < ABOUT_A_WEEK)


def _advice(choice: Choice, evidence: Evidence) -> str:
    covered = _covered(evidence)
    if choice.verdict == "too short":
        fact = f"This scrape is too short to judge the disk: it covers {covered}."
        return Note(fact, f"{_setting(choice)} Repeat with a week of data:")
    if _needs_a_week(choice, evidence):
        return Note(f"This scrape covers only {covered}.", f"{_setting(choice)} Confirm that with a week of data:")
    if choice.verdict == "keep" and not choice.is_limited:
        return f"The stalls do not call for a change. {_setting(choice)}"
    return _setting(choice)


def _setting(choice: Choice) -> str:
    timeout = f"{choice.election_timeout_ms:,} ms"
    allowed_ms = [
        each.election_timeout_ms for each in choice.estimates if each.election_timeout_ms <= choice.longest_ms
    ]
    if choice.is_limited and choice.election_timeout_ms < max(allowed_ms, default=0):
        return f"Use {timeout}, as no longer timeout within --outage is clearly better."
    if choice.is_limited:
        return f"Use {timeout}, as longer timeouts exceed --outage."

    reason = "etcd's default"
    if choice.verdict == "raise":
        reason = f"as the stalls cause needless elections at {choice.baseline_ms:,} ms"
    elif choice.election_timeout_ms > ETCD_DEFAULT_MS:
        reason = "which the network needs"
    has_limit = choice.longest_ms < ETCD_MAX_ELECTION_MS
    limit = f", up to the {choice.longest_ms:,} ms that --outage allows" if has_limit else ""
    return f"Use at least {timeout}, {reason}. If yours is longer, keep it{limit}."


def _longer_fsyncs(choice: Choice, disks: Sequence[Stalls]) -> Iterator[str]:
    """Say if the slowest fsync lies in a bucket that exceeds the chosen timeout."""
    buckets = [
        (1000 * low, 1000 * high)
        for disk in disks
        for low, high in pairwise([*disk.above, math.inf])
        if disk.above[low]
    ]
    low_ms, high_ms = max(buckets, default=(0, 0))
    if high_ms > _BUCKET_SLACK * choice.election_timeout_ms:
        verb = "exceeds" if low_ms >= choice.election_timeout_ms else "may exceed"
        yield f"The slowest fsync took over {seconds(low_ms)}, which {verb} the chosen timeout."


def _table(choice: Choice, evidence: Evidence) -> Table:
    rates = ["needless elections\nper day (range)", "writes fail\nper month"] if choice.has_rates else []
    columns = ["timeout", *rates, "mean time\nto elect", "shortest\nlease", "request\ntimeout"]
    return Table(_caption(evidence), columns, [_row(choice, each) for each in choice.estimates])


def _row(choice: Choice, row: Estimate) -> list[str]:
    mark = ", chosen" if row.election_timeout_ms == choice.election_timeout_ms else ""
    least, most = map(_two_digits, row.elections_per_day_range)
    rates = [f"{_two_digits(row.elections_per_day)} ({least}-{most})", _duration(row.failing_s_per_month)]
    return [
        f"{row.election_timeout_ms:,} ms{mark}",
        *(rates if choice.has_rates else []),
        f"{row.crash_downtime_s:.1f} s",
        f"{row.shortest_lease_s} s",
        f"{row.request_timeout_s:.3g} s",
    ]


def _caption(evidence: Evidence) -> str:
    pool = [each for each in evidence.members if not each.is_worse]
    counted = f"{sum(each.slow_fsyncs for each in pool):,.0f} of {sum(each.fsyncs for each in pool):,.0f} fsyncs"
    if any(each.slow_writes is not None for each in pool):
        counted += f" and {sum(each.slow_writes or 0 for each in pool):,.0f} WAL writes"

    names = dict.fromkeys(map(_name, pool))
    where = f" on {len(names)} members" if len(names) > 1 else ""
    if len(names) == 1 and len(pool) < len(evidence.members):
        where = f" on {_name(pool[0])}"
    return f"{counted} took over {evidence.slow_s:.2g} s{where}, in {_covered(evidence)}."


def _why_no_longer(choice: Choice) -> Iterator[str]:
    """Say why a raised timeout stops short of the table's last row. If --outage is the reason, the advice has it."""
    chosen = choice.estimate_at(choice.election_timeout_ms)
    if choice.verdict != "raise" or not choice.has_rates or choice.is_limited or chosen == choice.estimates[-1]:
        return
    if chosen.failing_s_per_month <= TOLERATED_S:
        yield f"Up to {TOLERATED_S} s of failed writes a month do not justify a longer timeout."
    else:
        yield "A longer timeout would not halve the failed writes."


def _worse_members(choice: Choice, evidence: Evidence) -> Iterator[str]:
    worse = [each for each in evidence.members if each.is_worse]
    for each in worse:
        stalls = each.slow_fsyncs + (each.slow_writes or 0)
        yield (
            f"{_name(each)} stalled far more often than the others: {stalls:,.0f} times for over "
            f"{evidence.slow_s:.2g} s, in {_duration(each.seconds)}. The other figures leave it out."
        )
    if worse and choice.verdict != "too short":
        yield f"Check the disk of {joined(dict.fromkeys(map(_name, worse)))}; a longer timeout is not the remedy."


def _leader_changes(choice: Choice, evidence: Evidence) -> Iterator[str]:
    """Give etcd's own count, as a rate if the evidence allows that, and say if it contradicts the estimate."""
    counts = [(each.leader_changes, each.seconds) for each in evidence.members if each.leader_changes is not None]
    per_day = [DAY * count / time_s for count, time_s in counts if time_s >= ABOUT_A_DAY]
    if per_day and choice.has_rates:
        counted = span([_two_digits(min(per_day)), _two_digits(max(per_day))])
        yield f"etcd counted {counted} leader changes a day. {_UPPER_BOUND if any(per_day) else ''}".strip()
    elif choice.conflict or any(count for count, _ in counts):
        counted = span([f"{min(counts)[0]:,.0f}", f"{max(counts)[0]:,.0f}"])
        yield f"etcd counted {counted} leader change{'' if counted == '1' else 's'}. {_UPPER_BOUND}"

    baseline = f"{choice.baseline_ms:,} ms"
    if choice.conflict == "more" and any(each.is_worse for each in evidence.members):
        yield "The stalls that are left out may explain so many. Also look at CPU, network and restarts."
    elif choice.conflict == "more":
        yield "These stalls do not explain so many. Look at CPU, network, restarts and blocked writes."
    elif choice.conflict == "fewer":
        yield f"That is far fewer than these stalls would cause at {baseline}. If etcd runs with {baseline}, keep it."


def _caveats(choice: Choice, evidence: Evidence) -> Iterator[str]:
    if choice.has_rates and choice.has_long_delays:
        delayed = _duration(choice.estimate_at(choice.election_timeout_ms).delayed_s_per_month)
        remedy = "Only faster disks help."
        yield f"Stalls over {NOTICED * 1000:g} ms also delay writes, for about {delayed} a month. {remedy}"
    if evidence.assumed_fsyncs_per_s is not None:
        rate = _two_digits(evidence.assumed_fsyncs_per_s)
        yield Note(f"An uptime is missing, so {rate} fsyncs/s are assumed.", "Give all of /metrics.")
    if choice.has_rates:
        yield "Writes fail in crashes and elections. Assumed: a crash a month, the same load."


def _covered(evidence: Evidence) -> str:
    return _duration(evidence.seconds) + ("" if evidence.assumed_fsyncs_per_s is None else " (assumed)")


def _name(member: Member) -> str:
    """Concatenated scrapes have only numbers."""
    return f"member {member.name}" if member.name.isdecimal() else member.name


def _two_digits(value: float) -> str:
    return "0" if value < 0.005 else rounded(float(f"{value:.2g}"))


def _duration(time_s: float) -> str:
    for unit, unit_s, least in (("days", DAY, 2), ("h", 3600, 3), ("min", 60, 10)):
        if time_s >= least * unit_s:
            return f"{_two_digits(time_s / unit_s)} {unit}"
    return f"{_two_digits(time_s)} s"
