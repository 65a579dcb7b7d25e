"""Laws that need no expected value.

A law yields an alarm for each breach, as "WHAT: DETAILS", where WHAT has no value that depends on the command.
"""

import json
import math
import re
import shlex
from collections import defaultdict
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final, NamedTuple

from tools.combinations import forked
from tools.combinations.checks import (
    JUNK,
    RIGHT_REFUSAL,
    START_CAP_S,
    Check,
    advised_commands,
    is_viewable,
    start,
)
from tools.combinations.exemptions import is_exempt
from tools.combinations.generate import with_flags
from tools.combinations.runs import CAP_S, Run, Runner, Score

_STOPS: Final = ("crash", "torn-crash", "pause", "failing-fsync", "stalling-disk")
_OUTAGES: Final = ("average_downtime_p50_ms", "downtime_p50_ms", "site_outage_ms", "outage_ms")
_TIMES: Final = (*_OUTAGES, "catch_up_p50_ms", "catch_up_ms")
_OVERLOAD: Final = re.compile(r"overload|not keep up|saturat|falls? behind")
_FLAG_WITH_VALUE: Final = r"--[a-z-]+ (?!(?:for|to|or|and|if|with)\b)[\w.:=-]*\w"
_ADVICE: Final = re.compile(rf"[^.]*?\b(?:[Aa]dd|[Uu]se|[Tt]ry) ({_FLAG_WITH_VALUE}(?: {_FLAG_WITH_VALUE})*)")
_LEADER_ROLES: Final = re.compile(r"leader|follower")


class Law(NamedTuple):
    name: str
    alarms: Callable[[Run, Runner], Iterator[str]]
    applies: Callable[[Run], object] = lambda run: run.is_answered
    weight: int = 0
    """If it needs a second command, how often it is chosen among the others that do."""
    is_certain: bool = False
    """Whether one seed suffices to show a fault."""

    def breaches(self, run: Run, runner: Runner) -> list[str]:
        found = self.alarms(run, runner) if self.applies(run) else ()
        return [alarm for alarm in found if not is_exempt(self.name, alarm, run)]


def _failures(step: str, outcome: forked.Outcome) -> Iterator[str]:
    """Yield an alarm if a step did not come to an answer."""
    last_line = "".join(outcome.err.strip().splitlines()[-1:])[:300]
    if outcome.status == forked.CAPPED:
        yield f"{step} is too slow: it needs over {CAP_S} CPU seconds"
    elif outcome.status == 2:
        yield f"{step} is refused: {last_line}"
    elif violated := re.search(r"^violated: (.{,300})", outcome.err, re.MULTILINE):
        yield f"{step} violates a property: {violated[1]}"
    elif outcome.status not in forked.ANSWERED:
        yield f"{step} crashes: status {outcome.status}, {last_line}"


def safe(run: Run, _: Runner) -> Iterator[str]:
    """There is no violation, traceback, wrong refusal or broken text, and the run stays below its cap."""
    if not (run.outcome.status == 2 and RIGHT_REFUSAL.search(run.outcome.err)):
        yield from _failures("the command", run.outcome)
    if run.is_answered:
        yield from (f"broken text: {found}" for found in JUNK.findall(run.outcome.err + run.outcome.out))


def safe_report(run: Run, runner: Runner) -> Iterator[str]:
    """The same holds for the report, and for the commands that read its folder."""

    def check() -> None:
        found = Check(run.command, run.folder, number=len(str(run.command)))
        found.run()
        print(*found.problems, sep="\n", end="")

    outcome = runner.call(run.folder, "report", check)
    yield from _failures("the report", outcome)
    yield from outcome.out.splitlines()


def _lasting_kinds(run: Run) -> list[str]:
    """Return the kinds of the faults that have no end."""
    command = run.command
    faults = [] if command.value("--restart-after") else command.values("--fault")
    is_failover = "failover" in (command.name, command.value("--kind"))
    if is_failover and not (command.value("--restart-after") or faults):
        faults = ["crash:leader"]
    lasting = [fault for fault in (*faults, *command.values("--background")) if not re.search(r"\+\d", fault)]
    return [fault.partition(":")[0].removesuffix("-leader") for fault in lasting]


def _must_heal(run: Run) -> bool:
    """Whether the faults that last only stop a minority, slow a few links or move the leader."""
    kinds = {*_lasting_kinds(run)}
    is_mild = kinds <= {*_STOPS, "slow-link", "lossy-link", "duplicating-link", "clock-drift", "hand-over"}
    if not (run.is_answered and is_mild) or run.command.name not in ("compare", "failover", "study"):
        return False
    if run.command.name == "study":  # it stores no log of faults
        return len(_lasting_kinds(run)) <= 1

    stopped = defaultdict(set)
    for row in (row for row in run.table("faults") if row["kind"] in kinds & {*_STOPS}):
        stopped[row["protocol"], row["seed"]] |= {*row["target"].split(",")}
    learners = run.command.value("--learners").replace(",", " ").split()
    voters = len(_manifest(run)["sites"]) - len(learners)
    return all(2 * len(sites) < voters for sites in stopped.values())


def _manifest(run: Run) -> dict:
    return json.loads((run.folder / "manifest.json").read_text(encoding="utf-8"))


def heals(run: Run, _: Runner) -> Iterator[str]:
    """Nothing is infinite once the faults have ended, or while only a minority is stopped."""
    yield from (f"{score.measure} is infinite: {score}" for score, value in run.scores.items() if math.isinf(value))


def fair(run: Run, _: Runner) -> Iterator[str]:
    """A fault strikes the same sites under every protocol, unless an earlier one may have moved the leader."""
    trials = defaultdict(list)
    for row in run.table("faults"):
        trials[row["seed"], row["fault"] if run.command.name == "failover" else ""].append(row)

    faults = " ".join(run.command.values("--fault") + run.command.values("--background"))
    follows_leader = _LEADER_ROLES.search(faults) or run.command.value("--nemesis")
    for rows in trials.values():
        first_ms = min((float(row["start_ms"]) for row in rows if float(row["start_ms"])), default=0)
        targets: dict[tuple[str, str], dict[str, list[str]]] = defaultdict(lambda: defaultdict(list))
        for row in (row for row in rows if not follows_leader or float(row["start_ms"]) <= first_ms):
            targets[row["kind"], row["start_ms"]][row["protocol"]].append(row["target"])
        for (kind, _), struck in targets.items():
            if len({*map(tuple, struck.values())}) > 1:
                yield f"the targets differ: {kind} strikes {dict(struck)}"


def outages(run: Run, _: Runner) -> Iterator[str]:
    """Each trial obeys outage_laws.py."""
    for found in run.facts.broken_outages:
        trial, _, law = found.rpartition(": ")
        yield f"{law}: not in {trial}"


def headline(run: Run, _: Runner) -> Iterator[str]:
    """Each verdict obeys headline_law.py."""
    yield from run.facts.contradictions


def rerun(run: Run, runner: Runner) -> Iterator[str]:
    """`view` replays the stored run, and a study's row opens with its scores."""
    if run.command.name == "study":
        key = run.command.value("--vary").partition("=")[0]
        where = f"{key}={run.table('results')[-1][key]}"
        arguments = ["run", str(run.folder / "scenario.toml"), "--where", where, "--jobs", "1", "--no-report"]
        arguments += ["--out", f"{run.folder}-row"]
    else:
        arguments = ["view", str(run.folder), "--out", f"{run.folder}.html"]

    outcome = runner.call(run.folder, "rerun", partial(forked.command, arguments))
    yield from _failures(arguments[0], outcome)
    if outcome.status == 0 and (differs := re.search(r"does not (repeat|reproduce).*", outcome.err)):
        yield f"the rerun differs: {differs[0]}"


def _has_recovered(run: Run) -> bool:
    has_faults = run.command.name == "failover" or run.command.values("--fault")
    is_steady = {*_lasting_kinds(run)} <= {*_STOPS, "slow-link", "hand-over"} and not run.command.value("--nemesis")
    if not (has_faults and is_steady and is_viewable(run.command) and _must_heal(run)):
        return False
    times = [row for row in run.table("results") if row["measure"] in _TIMES]
    return not any(row["value"] == "inf" or "≥" in row.get("doubt", "") for row in times)


def _exceeds(first: float, second: float, slack: float, share: float) -> bool:
    return first > second and (math.isinf(first) or first - second > slack + share * abs(second))


def length(run: Run, runner: Runner) -> Iterator[str]:
    """Doubling a trial that recovered changes no time and no verdict."""
    trials_s = [float(row["duration_s"]) for row in run.table("outages")]
    duration_s = max(trials_s or [_manifest(run)["scenario"]["duration"]])
    longer = runner.run(run.command.without("--settle").changed(f"--duration {math.ceil(2 * duration_s)}"))
    yield from _failures("the longer run", longer.outcome)
    if not longer.is_answered:
        return

    tolerances = dict.fromkeys(_TIMES, (100, 0.05)) | {"latency_rise_ms": (3, 0.25)}
    doubled = longer.scores
    for score, value in run.scores.items():
        if score.measure in tolerances and score in doubled:
            low, high = sorted([value, doubled[score]])
            if _exceeds(high, low, *tolerances[score.measure]):
                yield f"{score.measure} changes: {score} is {value:.4g}, and {doubled[score]:.4g} in `{longer.command}`"
    if run.command.name == "failover" and run.facts.winners != longer.facts.winners:
        yield f"the winners change: {run.facts.winners}, and {longer.facts.winners} in `{longer.command}`"


def _is_below_saturation(run: Run) -> bool:
    return run.is_answered and is_viewable(run.command) and not _OVERLOAD.search(run.screen)


def fewer_retries(run: Run, runner: Runner) -> Iterator[str]:
    """Fewer retries never lower the failed requests or shorten an outage."""
    has_none = run.command.value("--retries") == "0"
    other = runner.run(run.command.changed(f"--retries {'unlimited' if has_none else 0}"))
    yield from _failures("the run with other retries", other.outcome)
    if not _is_below_saturation(other):
        return

    fewer, more = (run.scores, other.scores) if has_none else (other.scores, run.scores)
    tolerances = dict.fromkeys(_OUTAGES, (200, 0.1)) | {"failed": (2, 0.1)}
    for score, value in more.items():
        without = fewer.get(score, 0)  # a row without an outage may be left out
        if score.measure in tolerances and _exceeds(value, without, *tolerances[score.measure]):
            yield f"{score.measure} falls: {score} is {value:.4g} with retries, and {without:.4g} without"


def more_written_keys(run: Run, runner: Runner) -> Iterator[str]:
    """More written keys never lower the conflicts."""
    other = runner.run(run.command.without("--written-keys"))
    yield from _failures("the run that writes all keys", other.outcome)
    if not _is_below_saturation(other):
        return

    before = _fast_shares(run)
    for score, share in _fast_shares(other).items():
        if _exceeds(share, before.get(score, 1), 0.05, 0):
            yield f"the conflicts fall: {score} is {before[score]:.2f}, and {share:.2f} if all keys are written"


def _fast_shares(run: Run) -> dict[Score, float]:
    return {score: value for score, value in run.scores.items() if score.measure == "fast_share"}


def _advice(run: Run) -> dict[str, str]:
    """Return each advised flag with its value, and the last words of its message without their numbers."""
    return {found[1]: _gist(found[0]) for found in _ADVICE.finditer(run.screen)}


def _gist(message: str) -> str:
    return " ".join(re.findall(r"[a-z-]+", message)[-8:])


def remedy(run: Run, runner: Runner) -> Iterator[str]:
    """Each command or flag that a message advises is accepted as printed, and removes that message."""
    for number, line in enumerate(advised_commands(run.outcome.out)):
        action = partial(start, line, f"{run.folder}-advice-{number}")
        outcome = runner.call(run.folder, f"advice-{number}", action, START_CAP_S)
        if outcome.status != forked.CAPPED:
            yield from _failures(f"the advised {shlex.split(line)[0]}", outcome)

    for flag, message in _advice(run).items():
        cap_s = START_CAP_S if flag.startswith("--runs") else CAP_S  # many seeds take too long to await
        other = runner.run(with_flags(run.command, flag), cap_s)
        if other.outcome.status != forked.CAPPED or cap_s == CAP_S:
            yield from _failures(f"the run with {flag.split()[0]}", other.outcome)
        if message in _advice(other).values():
            yield f"{flag.split()[0]} leaves its message: {message}, with {flag}"


LAWS: Final = (
    Law("Safe", safe, lambda _: True, is_certain=True),
    Law("Heals", heals, _must_heal),
    Law("Fair", fair),
    Law("Outages", outages),
    Law("Headline", headline, is_certain=True),
    Law("Remedy", remedy, lambda run: _advice(run) or advised_commands(run.outcome.out), weight=3),
    Law("Rerun", rerun, lambda run: run.is_answered and (is_viewable(run.command) or run.command.name == "study"), 3),
    Law("Length", length, _has_recovered, weight=4),
    Law("Monotony", fewer_retries, lambda run: run.command.value("--retries") and _is_below_saturation(run), 8),
    Law(
        "Monotony",
        more_written_keys,
        lambda run: run.command.value("--written-keys") and _is_below_saturation(run) and _fast_shares(run),
        weight=12,
    ),
    Law("Safe", safe_report, weight=1, is_certain=True),
)
