"""Fits a trace file to a scenario: maps its sites to client sites, scales its times and cuts it to the duration."""

import re
from collections import Counter
from collections.abc import Sequence
from functools import lru_cache
from hashlib import sha256
from itertools import chain
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol

from msgspec.structs import replace

from consensus_bench.contract import ConfigError
from consensus_bench.files.input_records import NotRecorded, Quoting, given_name
from consensus_bench.inputs.notices import Doubt, warn_and_keep
from consensus_bench.inputs.workloads.sources import layout_of, replay_seconds, trace_end_s, trace_of, with_layout
from consensus_bench.inputs.workloads.trace_file import TraceFile
from consensus_bench.inputs.workloads.trace_layout import NONE, flag
from consensus_bench.simulation.operations import KIND_CODES
from consensus_bench.simulation.workload import MAX_SIZE, Workload
from consensus_bench.simulation.workload_trace import NO_SIZE, WorkloadTrace, pack_keys
from consensus_bench.topology import Topology
from consensus_bench.topology.deployment import matching_sites
from consensus_bench.topology.matrix import split_zone

if TYPE_CHECKING:
    from numpy.typing import NDArray

MIX_ROWS: Final = 50_000
"""The maximum number of rows per client site in ``Replay.mix``."""
_PROVIDER: Final = re.compile(r"^(?:aws|gcp|azure)[:/_-]", re.I)
_RENAME: Final = f"rename sites with {flag('site_map', 'NAME=SITE,...')}, or add {flag('site_column', NONE)}"


class _Timed(Protocol):
    """The settings of a scenario that a replay depends on."""

    @property
    def workload(self) -> Workload: ...
    @property
    def duration(self) -> float: ...
    @property
    def warmup(self) -> float: ...
    @property
    def varies_load(self) -> bool: ...


class Replay(NamedTuple):
    """A workload trace adapted to one scenario. Each row is one operation."""

    workload: Workload
    """The workload of the main runs. It has the operation mix of ``main`` and, if the trace's arrival times are
    replayed, the mean rate of ``main``."""
    main: WorkloadTrace
    """The rows that the main runs replay."""
    mix: WorkloadTrace
    """The rows for sweeps and throughput searches, which cycle through them and generate their own arrival times."""
    file_rows: int
    file_digest: str
    replayed: bytes
    """A bit for each row of the file, which is set if a run of the scenario can replay it."""
    reading: tuple[str, ...] = ()
    """How the file was read."""
    warnings: tuple[str, ...] = ()


def trace_sites(workload: Workload, topology: Topology) -> list[tuple[str, float]]:
    """The default client sites, each weighted by its number of rows. Empty unless the workload is a trace with a site
    column."""
    if not workload.from_trace:
        return []
    import numpy as np

    trace = trace_of(workload)
    if "site" in trace.loose and not any(_is_site(topology, name) for name in trace.sites):
        return []
    weights: Counter[str] = Counter()
    for (name, where), count in zip(trace.sites.items(), np.bincount(trace.site_of_row).tolist(), strict=False):
        try:
            weights[_site(topology, name)] += count
        except ConfigError as error:
            raise ConfigError(f"{where}: {error}; {_RENAME}") from error
    return [(site, float(count)) for site, count in sorted(weights.items())]


def _site(topology: Topology, name: str) -> str:
    """The site that a trace calls ``name``, perhaps with its provider, as in "aws:us-east-1"."""
    if name in topology.sites or split_zone(name)[0] in topology.sites:
        return name
    try:
        return topology.printed_site(name) or topology.find(name)[0]
    except ConfigError:
        if not (bare := _PROVIDER.sub("", name)) or bare == name:
            raise
        return _site(topology, bare)


def _is_site(topology: Topology, name: str) -> bool:
    try:
        return bool(_site(topology, name))
    except ConfigError:
        return False


def default_client_sites(workload: Workload, replicas: tuple[str, ...]) -> tuple[str, ...]:
    """The client sites if nothing names any: the replicas' sites, but no more than a trace has operations."""
    return replicas[: len(trace_of(workload).rows)] if workload.from_trace else replicas


def plan_replay(
    scenario: _Timed,
    topology: Topology,
    client_sites: Sequence[str],
    whole: Topology | None = None,
    loads: tuple[float, ...] = (),
) -> Replay | None:
    """The scenario's replay, or None if its workload is not a trace.

    ``topology`` must contain ``client_sites``. ``whole`` is the topology from which it was selected. The replay of
    a trace without sites follows the ``loads`` of the client sites.
    """
    workload = scenario.workload
    if not workload.from_trace:
        return None

    trace = trace_of(workload)
    targets = [_client_sites_named(name, topology, client_sites) for name in trace.sites]
    warnings: list[str] = []
    if trace.sites and "site" in trace.loose and not _are_the_client_sites(targets, client_sites):
        unused = f"does not hold the client sites, so it is not used; {_RENAME}"
        warnings.append(Quoting(f"column {trace.loose['site']!r} {unused}", f"a column {unused}"))
        workload = with_layout(workload, site_column=NONE)
        trace = trace_of(workload)
        targets = []
    elif not trace.sites and "site_column" not in layout_of(workload):
        warnings += _site_column_hints(trace, whole or topology)

    for (name, where), sites in zip(trace.sites.items(), targets, strict=True):
        if not sites:
            raise ConfigError(f"{where}: site '{name}' is not among the client sites; add it or omit --client-sites")
    if not targets:
        targets = [tuple(client_sites)]

    measured_s = scenario.duration - scenario.warmup
    replay = _replay(trace, workload, tuple(client_sites), tuple(targets), measured_s, loads, scenario.varies_load)

    noun = "operations" if replay.file_rows > 1 else "operation"
    summary = f"{replay.file_rows:,} {noun} in {trace.seconds:,.6g} s"
    if workload.keys == "trace":
        summary += f", replaying {replay.main.rows:,}"
        end_s = trace_end_s(workload, scenario.warmup)
        tolerated_idle_s = 0.02 * measured_s  # lowers the throughput by at most 2 %
        if scenario.duration > end_s + tolerated_idle_s:
            ends = f"ends at {end_s:g} s, but throughput is averaged until {scenario.duration:g} s"
            warn_and_keep(Doubt(f"{given_name(workload.name)} {ends}", f"The trace {ends}."))
    return replay._replace(reading=(summary, *trace.assumptions), warnings=(*trace.warnings, *warnings))


def rows_by_site(workload: Workload, topology: Topology, client_sites: Sequence[str]) -> list[float]:
    """Count the rows that the site column gives each client site. ``workload`` is that of a ``Replay``."""
    trace = trace_of(workload)
    counts = dict.fromkeys(client_sites, 0.0)
    for number, name in enumerate(trace.sites):
        sites = _client_sites_named(name, topology, client_sites)
        for site in sites:
            counts[site] += int((trace.site_of_row == number).sum()) / len(sites)
    return [*counts.values()]


def _client_sites_named(name: str, topology: Topology, client_sites: Sequence[str]) -> tuple[str, ...]:
    """The client sites that a trace's site ``name`` matches, as written or else without its provider."""
    matches = matching_sites(topology, name, client_sites)
    if matches:
        return matches
    return matching_sites(topology, _PROVIDER.sub("", name), client_sites)


def _are_the_client_sites(targets: Sequence[tuple[str, ...]], client_sites: Sequence[str]) -> bool:
    """Whether each of a trace's sites matches a client site, and each client site is matched."""
    matched = {site for sites in targets for site in sites}
    return all(targets) and matched == set(client_sites)


def _site_column_hints(trace: TraceFile, topology: Topology) -> list[str]:
    """A warning for each unused column of ``trace`` that holds only names of sites."""
    hints: list[str] = []
    for label, names in trace.labels.items():
        if all(_is_site(topology, name) for name in names):
            hint = f"holds sites; if the clients are there, add {flag('site_column', 'COLUMN')}"
            hints.append(Quoting(f"column {label!r} {hint}", f"a column {hint}"))
    return hints


@lru_cache(maxsize=16)
def _replay(
    trace: TraceFile,
    workload: Workload,
    sites: tuple[str, ...],
    targets: tuple[tuple[str, ...], ...],
    seconds: float,
    loads: tuple[float, ...],
    varies_load: bool,
) -> Replay:
    """Build the replay. Rows from the trace's site ``i`` are assigned round-robin to the client sites ``targets[i]``.

    The result is cached, so that the runs of a study share one copy of the rows.
    """
    import numpy as np

    rows = _with_sizes(trace, workload)
    by_site = _row_numbers(trace, workload, sites, targets, loads)
    in_mix = in_main = [numbers[:MIX_ROWS] for numbers in by_site]
    main = mix = _packed(rows, trace, in_mix)
    if workload.keys == "trace":
        times = np.rint(rows["time_ns"] * (replay_seconds(workload) / trace.seconds))
        in_main = [numbers[times[numbers] < round(seconds * 1e9)] for numbers in by_site]
        for numbers in in_main:
            rows["time_ns"][numbers] = times[numbers]
        main = _packed(rows, trace, in_main)
        workload = replace(workload, rate=main.rows / seconds)

    replayed = np.zeros(len(rows), bool)
    replayed[np.concatenate([*in_main, *(in_mix if varies_load else ())])] = True
    if trace.missing is not None and (trace.missing & replayed).any():
        raise NotRecorded.of(workload.name, f"the {(~trace.missing).sum():,} requests that it replayed")

    kinds = rows["kind"][np.concatenate(in_main)]
    reads, swaps = (float(np.mean(kinds == KIND_CODES[kind])) for kind in ("get", "swap"))
    workload = replace(workload, reads=reads, swaps=swaps)
    return Replay(workload, main, mix, len(rows), trace.digest, np.packbits(replayed).tobytes())


def _with_sizes(trace: TraceFile, workload: Workload) -> NDArray[Any]:
    """Return a copy of the rows, in which those without a size have a value of the workload's size per written key."""
    import numpy as np

    rows = trace.rows.copy()
    unknown = rows["size"] == NO_SIZE
    keys = trace.written_counts()[unknown]
    largest = int(np.max(keys, initial=1))
    if workload.size * largest > MAX_SIZE:
        raise ConfigError(f"{largest} values of {workload.size:,} bytes exceed a command's {MAX_SIZE:,} bytes")
    rows["size"][unknown] = workload.size * keys
    return rows


def _row_numbers(
    trace: TraceFile,
    workload: Workload,
    sites: Sequence[str],
    targets: Sequence[Sequence[str]],
    loads: tuple[float, ...],
) -> list[NDArray[Any]]:
    """Return the numbers of the rows that each of the client ``sites`` gets."""
    import numpy as np

    site_of_row = np.empty_like(trace.site_of_row)
    for number, names in enumerate(targets):
        indexes = np.flatnonzero(trace.site_of_row == number)
        for turn, name in enumerate(names):
            site_of_row[indexes[turn :: len(names)]] = sites.index(name)
    if loads and workload.keys == "trace" and not trace.sites:
        site_of_row = _turns(loads, len(trace.rows))

    by_site = [np.flatnonzero(site_of_row == number) for number in range(len(sites))]
    for name, numbers in zip(sites, by_site, strict=True):
        if not len(numbers):
            raise ConfigError(f"{workload.name}: has no operation for the client site {name}; change --client-sites")
    return by_site


def _turns(loads: Sequence[float], rows: int) -> NDArray[Any]:
    """Return the site of each row, if every site takes one of the first and then others at the pace of its load."""
    import numpy as np

    due = [np.arange(int(rows * load / len(loads)) + 1) / load for load in loads]
    sites = np.repeat(np.arange(len(loads)), [*map(len, due)])
    return sites[np.concatenate(due).argsort(kind="stable")[:rows]]


def _packed(rows: NDArray[Any], trace: TraceFile, by_site: Sequence[NDArray[Any]]) -> WorkloadTrace:
    """Pack the ``rows`` whose numbers each site has, with their further keys in ``trace``."""
    sites = tuple(rows[numbers].tobytes() for numbers in by_site)
    keys = () if trace.more_keys is None else tuple(pack_keys(trace.more_keys[numbers]) for numbers in by_site)
    only_read = () if trace.only_read is None else tuple(trace.only_read[numbers].tobytes() for numbers in by_site)
    digest = sha256(b"".join(sha256(part).digest() for part in chain(sites, *keys, only_read)))
    return WorkloadTrace(sites, digest.hexdigest(), keys, only_read)
