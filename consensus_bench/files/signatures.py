"""Recognises files written by consensus-bench from their name and content, so that output.py may overwrite them.

This is the fallback for files without a recorded checksum: traces, the files of a study that ran on several machines,
and any folder that lacks the list of checksums.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

HEAD_BYTES: Final = 4096


class _Signature(NamedTuple):
    """A file matches if its path matches the glob ``name`` and its content starts with the regex ``head``.

    Where a user's file could match by accident, ``companions`` lists files that are written along with it. At least one
    of them must be recognised too. In these paths, ``{}`` stands for the file's stem.
    """

    name: str
    head: bytes
    companions: tuple[str, ...] = ()


_RUN: Final = ("manifest.json", ".parts/run.json")
_HEADERS: Final = (
    b"protocol,seed,site,metric,count,throughput_ops,",
    b"protocol,seed,offered_ops,",
    b"protocol,seed,conflict_percent,",
    b"protocol,seed,commits,messages_per_commit,",
    b"protocol,seed,replica,site,cpu,",
    b"protocol,site,metric,bound_ms,",
    b"protocol,seed,(fault,)?kind,target,",
    b"protocol,seed,fault,site,(detect_ms|new_leader),",
    b"protocol,fault,seed,site,metric,trials,",
    b"protocol,seed,site,second,completed_ops",
    b"protocol,seed,property,replicas,",
    b"protocol,seed,variant,max_throughput_ops,bottleneck",
    b"protocol,seed,site,downtime_ms,before_ms",
    b"protocol,time_s,throughput_ops",
    b"protocol,seed,variant,slowdown,offered_ops",
    b"protocol,commit_p50_ms,commit_p99_ms,execute_p50_ms,execute_p99_ms",
    b"(trial|statistic),elect_ms",
    rb"statistic,value\s+protocol,",
)
_NO_COMMENT: Final = rb"(?!.*\s#)"
_UNDATED_SVG: Final = rb'<\?xml.*StillImage"/>\s*<dc:format>image/svg\+xml</dc:format>\s*'
_FIGURE: Final = {".svg": _UNDATED_SVG + b"</cc:Work>", ".png": rb"\x89PNG.{33}pHYs.{17}IDAT"}
"""How a generated figure starts. Each figure is saved as SVG and PNG, without Matplotlib's usual metadata."""
_SIGNATURES: Final = (
    _Signature(".parts/run.json", rb'\{"scenario":'),
    _Signature("*.csv", b"|".join(_HEADERS), (*_RUN, "summary.md")),
    _Signature("scenario.toml", _NO_COMMENT + b"(version|kind|name) = ", _RUN),
    _Signature("checks.json", rb'\[\s*(\]|\{\s*"protocol":.*"verdict":)', _RUN),
    _Signature("operations.parquet", b"PAR1", ("summary.csv",)),
    _Signature("timeline.parquet", b"PAR1", ("summary.csv",)),
    _Signature("results/*-of-*.parquet", b"PAR1", ("../manifest.json",)),
    _Signature("pooled.parquet", b"PAR1", ("results/1-of-1.parquet",)),
    _Signature("failures/seed-*.toml", rb"# .*# Shrunk from `consensus-bench "),
    _Signature("failures/*seed*.txt", b"", tuple(f"../{name}" for name in _RUN)),
    _Signature("summary.md", b"# Soak of .*consensus-bench soak"),
    _Signature("report.html", rb'<!doctype html>.*#1d2328.*16px/1.5 system-ui|<!doctype html>.*"DejaVu Sans".*#1d2328'),
    _Signature("report.md", rb"# [^\n]*\s+## (The answer in short|Scorecard)\s", ("report.html",)),
    _Signature("report.md", rb"# Leader election: [^\n]*\d+ down|# Runs compared: [^\n]*\s+## Side by side"),
    _Signature("report.md", b"# Attacks: what each assumption is for"),
    _Signature("plan.html", rb"<!doctype html>.*<title>Where should the replicas be\?</title>"),
    _Signature("plan*.toml", _NO_COMMENT + rb'(\w+ = \d+\s+)?name = "plan[\w-]*"\s+topology = ', ("plan.html",)),
    _Signature("verdicts.json", rb'\{"(states":\d+,"closed|turns":\d+,"committed)":'),
    _Signature("verdicts.txt", rb"[\d,]+ states before anything is |a schedule of \d+ turns"),
    _Signature("figures/*.svg", _FIGURE[".svg"], ("../manifest.json", "../report.html")),
    _Signature("map.svg", _FIGURE[".svg"], ("plan.html",)),
    _Signature("*.png", _FIGURE[".png"], ("{}.svg",)),
    _Signature("*-by-*.tex", rb"% [^\n]*: mean and 95 % interval over the runs"),
    _Signature("*-by-*.svg", _UNDATED_SVG, ("{}.tex",)),
    _Signature("*-by-*.pdf", b"%PDF", ("{}.tex",)),
)

TRACE: Final = "a trace"
VIEW: Final = "a page or export of the player"
PROFILE: Final = "a calibrated profile"
ATTACK_REPORT: Final = "a report of `break`"
_KINDS: Final = {
    VIEW: rb'\{"traceEvents":|<!doctype html>.*<trace-player data-mode="page"',
    PROFILE: rb'(version = \d+\s+)?base = "zero"\s+name = "calibrated"',
    ATTACK_REPORT: rb"<!doctype html>.*<title>(Broken protocol variants<|Attacks: )",
    "a report of several runs": rb"<!doctype html>.*<title>Runs compared: ",
}
"""How the outputs start whose names the user chooses, or several commands share."""


def output_kind(path: Path) -> str:
    """Describe the generated file ``path`` by its content. A file may be replaced only by one of the same kind."""
    head = _head(path)
    for kind, start in _KINDS.items():
        if re.match(start, head, re.DOTALL):
            return kind
    return TRACE if head.startswith(b"{") and is_trace(path) else "a result of a run"


def has_signature(path: Path) -> bool:
    """Whether ``path`` is recognisably an output file of consensus-bench."""
    if not path.is_file():
        return False
    if path.name == "manifest.json":
        return _has_keys(path, "scenario", "code", "versions")
    if path.suffix in _FIGURE and _is_figure_pair(path):
        return True
    head = _head(path)
    return any(
        not companions or any(has_signature(path.parent / other.format(path.stem)) for other in companions)
        for name, start, companions in _SIGNATURES
        if path.match(name) and re.match(start, head, re.DOTALL)
    ) or (path.suffix == ".json" and is_trace(path))


def is_trace(path: Path) -> bool:
    """Whether ``path`` holds a trace."""
    return path.is_file() and _has_keys(path, "version", "protocol", "replicas", "steps")


def _is_figure_pair(path: Path) -> bool:
    patterns = {path.with_suffix(suffix): start for suffix, start in _FIGURE.items()}
    return all(file.is_file() and re.match(start, _head(file), re.DOTALL) for file, start in patterns.items())


def _head(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(HEAD_BYTES)


def _has_keys(path: Path, *keys: str) -> bool:
    try:
        return set(keys) <= msgspec.json.decode(path.read_bytes(), type=dict[str, Any]).keys()
    except ValueError, msgspec.MsgspecError, RecursionError:
        return False
