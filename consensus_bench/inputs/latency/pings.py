"""Parses the output of ``ping``, ``fping`` and ``mtr``, with one file per source site."""

import math
import re
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from statistics import fmean, pstdev
from typing import Final, NamedTuple

from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.files.reading import unpacked_name
from consensus_bench.inputs.latency.mtr import is_mtr_output, last_hops
from consensus_bench.inputs.latency.pairs import CellErrors, Pair, Table, to_ms
from consensus_bench.inputs.latency.plausibility import first_with_count

PING_COLUMNS: Final = ("min", "mean", "max", "mdev")
HIGH_LOSS_PERCENT: Final = 5
_N: Final = r"\d+(?:\.\d+)?"
_NUMBERS: Final = rf"(?P<min>{_N})/(?P<mean>{_N})/(?P<max>{_N})(?:/(?:(?P<mdev>{_N})|nan))?"
_ADDRESS: Final = r"(?:\d+(?:\.\d+){3}|[\da-f]*:[\da-f:]*:[\da-f]+(?:%\d+)?)"
_IS: Final = r"[^=\n]*+(?:\n +[^=\n]*+)?= +"
"""Matches a label in any language, up to its value. It may be wrapped onto an indented line."""
_SUMMARIES: Final = tuple(
    re.compile(pattern, re.M)
    for pattern in (
        rf"--- (?P<host>\S+) ping6? statistics --- *"
        rf"(?:\n *(?P<sent>\d+) packets(?:.*? (?P<loss>{_N})%)?.*)?(?:\s*\n.* = {_NUMBERS} ms)?",
        rf"^(?P<host>\S+) +: xmt/rcv/%\w+ = (?P<sent>\d+)/\d+/(?P<loss>\d+)%(?:.* = {_NUMBERS})?",  # fping
        # Windows, in any language: a heading with the address; sent, received and lost; least, greatest and mean time
        rf"(?a:(?<![\w.:]))(?P<host>{_ADDRESS})[^=\n]*\n(?=(?:.+\n)?(?:{_IS}\d){{3}})"
        rf"(?:{_IS}(?P<sent>\d+){_IS}\d+{_IS}\d+[^(=]{{0,100}}\([^\d\n]*(?P<loss>\d+).*\n?)?"
        rf"(?:[^=\n]*\n{_IS}(?P<min>\d+) ?[^\W\d]{_IS}(?P<max>\d+){_IS}(?P<mean>\d+) ?[^\W\d])?",
    )
)
_WINDOWS_NAME: Final = re.compile(rf"(?<!\S)(\S+) \[({_ADDRESS})\]")
_FPING_SAMPLES: Final = re.compile(rf"^(?P<host>\S+) +:(?P<each>(?: (?:{_N}|-)){{2,}}) *$", re.M)
"""Matches ``fping -C`` output, which lists each RTT to a host and "-" for each lost probe."""
_OTHER_OUTPUT: Final = re.compile(r"^\d+ bytes from ", re.M)


class _Run(NamedTuple):
    """One series of probes to a host. ``values`` are as in ``PING_COLUMNS``, and empty if there was no reply."""

    where: str
    host: str
    values: tuple[float, ...]
    sent: float
    loss_percent: float


def is_ping_output(text: str) -> bool:
    """Whether ``text`` is the output of ``ping``, ``fping`` or ``mtr``."""
    return is_mtr_output(text) or any(pattern.search(text) for pattern in (*_SUMMARIES, _FPING_SAMPLES, _OTHER_OUTPUT))


def read_pings(files: dict[Path, str]) -> Table:
    """Parse ``files``, which maps paths to their text. Repeated runs to one host are pooled.

    Each file is named after its source site and contains ping output or ``min/avg/max/mdev:REGION`` lines.
    """
    names = {file: Path(unpacked_name(file.name)).stem for file in files}
    sources = dict.fromkeys(names.values()).keys()
    runs: dict[tuple[str, str], list[_Run]] = {}
    errors = {column: CellErrors(column, is_fatal=column == "mean") for column in PING_COLUMNS}
    for file, text in files.items():
        for run in _runs(file, text, errors):
            # The site is the host name or one of its dot-separated labels.
            site = next((name for name in (run.host, *run.host.split(".")) if name in sources), run.host)
            runs.setdefault((names[file], site), []).append(run)
    successful = {
        endpoints: kept for endpoints, group in runs.items() if (kept := [run for run in group if run.values])
    }
    count = min((len(run.values) for group in successful.values() for run in group), default=4)  # mdev may be absent
    pairs = [Pair(group[0].where, *endpoints, _pooled(group, count)) for endpoints, group in successful.items()]
    _check_names(pairs, sources)
    missing = (math.nan,) * count
    pairs += [Pair(group[0].where, *ends, missing) for ends, group in runs.items() if ends not in successful]
    lossy = [
        f"{loss:.0f} % packet loss from {a} to {b}"
        for (a, b), group in runs.items()
        if (loss := fmean([run.loss_percent for run in group], [run.sent for run in group])) >= HIGH_LOSS_PERCENT
    ]
    reading = ["ping output", "unit ms", "mean round trips"]
    if any(len(group) > 1 for group in successful.values()):
        reading.append("repeated runs pooled")
    warnings = [warning for each in errors.values() for warning in each.warnings()]
    if lossy:
        warnings.append(f"{first_with_count(lossy)}: lost probes are ignored, and the loss is not simulated")
    columns = PING_COLUMNS[:count]
    return Table(columns, pairs, f"pings ({', '.join(columns)})", tuple(reading), tuple(warnings))


def _check_names(pairs: Sequence[Pair], sources: Collection[str]) -> None:
    """Reject host names that look like a misspelled source site.

    Other hosts need no file of their own. However, if there are several sources, at least one must probe another.
    """
    unprobed = {source: set(sources) - {source} for source in sources}
    for pair in pairs:
        unprobed[pair.source].discard(pair.destination)
    for pair in pairs:
        if pair.destination in sources or re.fullmatch(_ADDRESS, pair.destination):
            continue
        if (hint := did_you_mean(pair.destination, unprobed[pair.source], " ")).strip():
            raise ConfigError(f"{pair.where}: there is no ping file for region '{pair.destination}'{hint}")
    if len(sources) > 1 and pairs and not any(pair.source != pair.destination in sources for pair in pairs):
        host = pairs[0].destination
        raise ConfigError(f"{pairs[0].where}: no file is named after host '{host}': name that host's file {host}.txt")


def _pooled(runs: Sequence[_Run], count: int) -> tuple[float, ...]:
    """Combine the first ``count`` statistics of several runs, weighting each run by its number of replies."""
    if len(runs) == 1:
        return runs[0].values[:count]
    replies = [run.sent * (100 - run.loss_percent) for run in runs]
    lows, means, highs, *deviations = zip(*(run.values[:count] for run in runs), strict=True)
    mean = fmean(means, replies)
    pooled = [min(_known(lows), default=math.nan), mean, max(_known(highs), default=math.nan)]
    if deviations:
        variances = [d**2 + (m - mean) ** 2 for d, m in zip(deviations[0], means, strict=True)]
        pooled.append(math.sqrt(fmean(variances, replies)))
    return tuple(round(value, 6) for value in pooled)


def _known(values: Sequence[float]) -> list[float]:
    return [value for value in values if not math.isnan(value)]


def _valid_ms(text: str, where: str, errors: CellErrors) -> float:
    try:
        return to_ms(text, where)
    except ConfigError as error:
        errors.add(error)
        return math.nan


def _runs(file: Path, text: str, errors: dict[str, CellErrors]) -> Iterator[_Run]:
    try:
        hops = [*last_hops(text)]
    except ConfigError as error:
        raise ConfigError(f"{file}: {error}") from error

    for line, fields in [*_summaries(text), *hops] or _compact_lines(file, text):
        where = f"{file}:{line}"
        loss = float(fields.get("loss") or 0)
        present = [column for column in PING_COLUMNS if fields.get(column) is not None]
        values = tuple(_valid_ms(fields[column], where, errors[column]) for column in present)
        sent = max(1, float(fields.get("sent") or 1))
        yield _Run(where, fields["host"], values if loss < 100 else (), sent, loss if values else 100)


def _summaries(text: str) -> Iterator[tuple[int, dict[str, str]]]:
    """Yield the line number and the fields of each ping summary in ``text``."""
    for pattern in (*_SUMMARIES, _FPING_SAMPLES):
        line = 1
        position = 0
        for found in pattern.finditer(text):
            above = text[position : found.start()]
            position = found.start()
            line += above.count("\n")
            fields = found.groupdict()
            names = {address: name for name, address in _WINDOWS_NAME.findall(above)}
            fields["host"] = names.get(fields["host"], fields["host"])
            if pattern is _FPING_SAMPLES:
                probes = found["each"].split()
                replies = [float(number) for number in probes if number != "-"]
                fields |= {"sent": str(len(probes)), "loss": str(100 * probes.count("-") / len(probes))}
                if replies:
                    values = (min(replies), fmean(replies), max(replies), pstdev(replies))
                    fields |= {column: f"{value:.3f}" for column, value in zip(PING_COLUMNS, values, strict=True)}
            if fields["sent"] or fields["mean"]:
                yield line, fields


def _compact_lines(file: Path, text: str) -> Iterator[tuple[int, dict[str, str]]]:
    """Yield the line number and the fields of each ``min/avg/max/mdev:REGION`` line."""
    for number, line in enumerate(map(str.strip, text.split("\n")), 1):
        numbers, separator, host = line.partition(":")
        if separator and numbers.count("/") == len(PING_COLUMNS) - 1 and not line.startswith("#"):
            yield number, {"host": host.strip(), **dict(zip(PING_COLUMNS, numbers.split("/"), strict=True))}
        elif "/" in numbers and line[0].isdigit():
            raise ConfigError(f"{file}:{number}: '{line}' is not min/avg/max/mdev:REGION")
        elif line and not line.startswith("#"):
            raise ConfigError(
                f"{file}: no summary from ping, fping -c, fping -C or mtr with --report, --csv or --json: "
                "let one of these finish, on Linux in English, as in LC_ALL=C ping -c 20"
            )
