"""Finds the settings that differ from their defaults but cannot affect a run."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

import msgspec

from consensus_bench.contract.registry import has_groups
from consensus_bench.inputs.notices import Doubt, warn_once
from consensus_bench.inputs.workloads.sources import parse_workload, source_table
from consensus_bench.scenario.fields import Condition, Config, Setting, as_text, table_at
from consensus_bench.scenario.option_defaults import default_values
from consensus_bench.scenario.resolve import Setup
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.faults.effects import Diagnosis
from consensus_bench.simulation.groups.layout import GROUP_OPTIONS, Layout
from consensus_bench.simulation.profiles import find_profile, profile_names

_OPTION_NEEDS: Final[Mapping[str, tuple[str, tuple[object, ...]]]] = {
    "commit_notice_ms": ("thrifty", (False,)),
    "dial_peers": ("pre_vote", (True,)),
    "follower_reads": ("reads", ("index", "lease")),
    "heartbeats_skip_disk": ("check_quorum", (True,)),
    "max_inflight": ("thrifty", (False,)),
    "one_read_batch": ("reads", ("index", "lease")),
    "quorum_timeout_share": ("check_quorum", (True,)),
    "timeout_per_term": ("polled_timeouts", (False,)),
    "unsafe_any_quorum": ("rules", ("sosp13",)),
    "whole_ticks": ("tick_timeouts", (True,)),
    "write_before_send": ("thrifty", (False,)),
}
"""Like ``PREREQUISITES``, for options that random scenarios combine freely."""
_LEAST_YCSB_SKEW: Final = 0.9
"""YCSB draws from 10^10 ranks. With a lower constant, the first rank gets about 1 % of the operations or less."""


def ignored_settings(setup: Setup) -> dict[str, str]:
    """Return a sentence on each such setting of a scenario, by its key. An entry of a table has the key TABLE.ENTRY."""
    scenario = setup.scenario
    found = ignored_fields(scenario, setup)
    if setup.workload.keys == "scrambled" and 0 < setup.workload.skew < _LEAST_YCSB_SKEW:
        fact = f"YCSB's keys are nearly uniform with a Zipfian constant below {_LEAST_YCSB_SKEW}"
        found["workload.zipf_constant"] = Doubt(f"{fact}; for that skew, use --workload zipf", f"{fact}.")
    for table in scenario.declared().values():
        for entry, conditions in table.entry_needs.items():
            name = f"{table.key}.{entry}"
            if (unmet := _unmet(conditions, setup)) and _is_changed(setup, table.key, entry):
                found[name] = _sentence(_flag_for(scenario, name), unmet)
    return dict(_idle_in_groups(setup)) | found | dict(setup.idle_options) | dict(_idle_options(setup))


def ignored_fields(config: Config, resolved: Any) -> dict[str, str]:
    """Like ``ignored_settings``, for the fields of any command. Their conditions receive ``resolved``."""
    found = {}
    for setting in config.declared().values():
        if getattr(config, setting.key, setting.default) == setting.default:
            continue
        if setting.key in config.unused:
            found[setting.key] = not_used_by(config.command, setting)
        elif unmet := _unmet(setting.needs, resolved):
            found[setting.key] = _sentence(setting.flag, unmet)
    return found


def not_used_by(command: str, setting: Setting) -> str:
    """The sentence on a setting that ``command`` accepts but never uses."""
    return f"{setting.flag} has no effect: {command} does not use it"


def warn_of(sentences: Iterable[str]) -> None:
    """Print each sentence as a warning."""
    for sentence in sentences:
        warn_once(str(sentence))


def warn_of_tiny_timeouts(diagnoses: Iterable[Diagnosis]) -> list[str]:
    """Print and return a warning for each user process that seems to count time in another unit."""
    names = dict.fromkeys(name for each in diagnoses for name in each.tiny_timeouts)
    hint = "time is in nanoseconds, so use sim.seconds() or sim.milliseconds()"
    waits = "waits for less than 1 µs"
    sentences: list[str] = [Doubt(f"process {name} {waits}: {hint}", f"A user process {waits}.") for name in names]
    warn_of(sentences)
    return sentences


def for_manifest(sentences: Iterable[str]) -> dict[str, Any]:
    """The manifest's entries, from which every output repeats the warnings."""
    found = list(dict.fromkeys(sentences))
    entries = {
        "ignored_settings": [str(each) for each in found],
        "warning_facts": {str(each): each.fact for each in found if isinstance(each, Doubt)},
    }
    return {key: value for key, value in entries.items() if value}


def _unmet(conditions: Iterable[Condition], resolved: Any) -> Condition | None:
    return next((condition for condition in conditions if not condition.holds(resolved)), None)


def _sentence(name: str, unmet: Condition) -> str:
    return f"{name} has no effect: it applies only to {unmet.subject}"


def _flag_for(scenario: Scenario, entry: str) -> str:
    return next((each.flag for each in scenario.declared().values() if each.into == entry), entry)


def _is_changed(setup: Setup, table: str, entry: str) -> bool:
    """Whether the user has overridden an entry of the workload or profile. Saved scenarios list every entry."""
    scenario = setup.scenario
    if table == "profile":  # a profile file describes a machine, whichever protocols run on it
        name = setup.profile.name
        return name in profile_names() and getattr(setup.profile, entry) != getattr(find_profile(name), entry)
    if scenario.given and entry not in table_at(scenario.given.values, "workload"):
        return False
    workload = scenario.workload
    preset = parse_workload(source_table(workload))
    implied = {"clients": scenario.declared()["clients"].default, "think_ms": scenario.default_think_ms()}
    return getattr(workload, entry) not in (getattr(preset, entry), implied.get(entry))


def _idle_placement(setup: Setup, label: str, options: Any) -> Iterator[tuple[str, str]]:
    """Yield the options of one protocol without which its groups would get the same machines."""
    size = len(setup.sites)
    members = Layout(setup.geography, options, setup.first_leader).members
    for name in ("group_size", "survive"):
        _, default = GROUP_OPTIONS[name]
        with_default = msgspec.structs.replace(options, **{name: default})
        if with_default == options:
            continue

        default_members = Layout(setup.geography, with_default, setup.first_leader).members
        if default_members == members:
            reason = "its groups get the same machines without it"
            if len(members[0]) == size:
                reason = f"each group spans all {size} machines unless group_size is below {size}"
            yield f"{label}.{name}", f"{name} has no effect on {label}: {reason}"


def _idle_in_groups(setup: Setup) -> Iterator[tuple[str, str]]:
    size = len(setup.sites)
    workload = setup.workload
    grouped = {entry.label: entry.all_options(size) for entry in setup.entries if has_groups(entry.spec)}
    for label, options in grouped.items():
        yield from _idle_placement(setup, label, options)

    is_led_at_home = any(getattr(options, "leaders", None) == "home" for options in grouped.values())
    has_locality = workload.locality is not msgspec.UNSET
    if grouped and has_locality and not is_led_at_home:
        labels = ", ".join(grouped)
        yield (
            "workload.locality",
            f"--locality has no effect on where {labels} leads a key: only --leaders home uses it",
        )

    may_have_locality = len(setup.client_sites) > 1 and not (workload.from_trace or workload.inserts)
    if is_led_at_home and may_have_locality and not has_locality:
        yield "*.leaders", "--leaders home needs --locality: without it, each site uses the keys of all homes alike"


def _idle_options(setup: Setup) -> Iterator[tuple[str, str]]:
    for entry in setup.entries:
        defaults = default_values(entry.protocol)
        values = defaults | entry.options
        for name, (other, choices) in _OPTION_NEEDS.items():
            if values.get(name) != defaults.get(name) and values.get(other, choices[0]) not in choices:
                required = " or ".join(map(as_text, choices))
                yield f"{entry.label}.{name}", f"{name} has no effect on {entry.label} unless {other}={required}"
        serves_reads = values.get("follower_reads") or setup.learners
        if values.get("one_read_batch") and not defaults.get("one_read_batch") and not serves_reads:
            name = "one_read_batch"
            yield f"{entry.label}.{name}", f"{name} has no effect on {entry.label} unless follower_reads=true"
        has_no_reads = not setup.workload.reads and not setup.scenario.processes
        delays_elections = values.get("reads") == "lease" and bool(setup.scenario.faults or setup.scenario.nemesis)
        if values.get("reads") != defaults.get("reads") and has_no_reads and not delays_elections:
            yield "*.reads", "--read-by (the option reads) serves no reads: the workload has none; add --read-percent"
