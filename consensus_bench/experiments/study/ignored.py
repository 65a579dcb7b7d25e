"""Finds the settings of a study that cannot affect its runs."""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from consensus_bench.inputs.notices import print_note
from consensus_bench.scenario.fields import table_at
from consensus_bench.scenario.ignored import not_used_by
from consensus_bench.scenario.study import StudyOptions
from consensus_bench.scenario.study_grid import NO_SWEEPS, has_local_reads, site_of_share


def ignored_in_study(
    study: Mapping[str, Any], varied: Collection[str], by_point: Sequence[dict[str, str]]
) -> list[str]:
    """Return a sentence on each such setting. ``by_point`` has the ``ignored_settings`` of each combination.

    A varied setting is reported if any combination ignores it, because its curve is flat there. Any other setting is
    reported only if all combinations ignore it.
    """
    varied_keys = {_last_part(_key_of(name)) for name in varied}
    counts = Counter(name for ignored in by_point for name in ignored)
    if has_local_reads(study) and "think_ms" not in varied_keys:
        counts.pop("workload.think_ms", None)  # the study itself has set it
    sentences = [
        sentence
        for ignored in by_point
        for name, sentence in ignored.items()
        if _last_part(name) in varied_keys or counts[name] == len(by_point)
    ]
    sweeps = [key for key in NO_SWEEPS if study.get(key) and study[key] != "auto"]
    sentences += [not_used_by(StudyOptions.command, StudyOptions.declared()[key]) for key in sweeps]

    if table_at(study, "workload").get("equal_loads") is True:
        remedy = "add --set workload.equal_loads=false"
        sentences += [f"{key} has no effect on the sites' loads; {remedy}" for key in varied if site_of_share(key)]
    for key, values in study.get("vary", {}).items():
        if site_of_share(key) and all(isinstance(value, float) and value < 1 for value in values):
            meant = f"for {100 * values[-1]:g} % of the users, write {100 * values[-1]:g}"
            print_note(f"{key} is in percent, so {values[-1]:g} means {values[-1]:g} %; {meant}")  # it may be meant
    return list(dict.fromkeys(sentences))


def _key_of(name: str) -> str:
    setting = StudyOptions.setting(name)
    return (setting.into or setting.key) if setting else name


def _last_part(key: str) -> str:
    """Return ``key`` without the name of its table, which is optional in ``--vary``."""
    return key.rpartition(".")[2]
