"""Collects what a command simulates of the user's files, and records that in its folder."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Any

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.files.input_records import (
    INDEX,
    INDEX_FORMAT,
    Index,
    Reading,
    Record,
    is_recorded,
    place_of,
    relative,
)
from consensus_bench.files.masks import masked
from consensus_bench.inputs.latency.loading import load_topology, topology_names
from consensus_bench.inputs.latency.records import table_values
from consensus_bench.inputs.workloads.records import write_trace
from consensus_bench.inputs.workloads.sources import is_workload_file, layout_of, trace_of, ycsb_values
from consensus_bench.scenario.input_names import Input, inputs_in
from consensus_bench.scenario.profile_tables import file_values, is_profile_file
from consensus_bench.scenario.resolve import Setup
from consensus_bench.scenario.saved_inputs import checksum, still_read
from consensus_bench.simulation.workload import Workload
from consensus_bench.topology.deployment import resolve_sites
from consensus_bench.topology.table_format import TableFormat


class UsedInputs(msgspec.Struct):
    """The ways in which the runs of one command read their latency tables and workloads."""

    _tables: dict[tuple[str, TableFormat], set[str]] = {}
    """The sites that are used of each latency table."""
    _ycsb: dict[tuple[str, int], None] = {}
    """Each workload that is no trace, with its number of records."""
    _replayed: dict[Workload, int] = {}
    """For each trace and layout, ``Replay.replayed`` of all runs together."""
    _asked: dict[Workload, Workload] = {}
    """The key in ``_replayed`` for what a scenario states. A replay may drop a column that holds no sites."""

    @classmethod
    def of(cls, setup: Setup | Mapping[str, Any]) -> UsedInputs:
        inputs = cls()
        inputs.add(setup)
        return inputs

    def add(self, setup: Setup | Mapping[str, Any]) -> None:
        """Add a resolved scenario, or the settings of an experiment that reads only the ``sites`` of a table."""
        if not isinstance(setup, Setup):
            self._use(setup.get("topology", ""), TableFormat.of(setup.get("table")), setup.get("sites", ()))
            return
        scenario = setup.scenario
        self._use(scenario.topology, scenario.table, setup.topology.sites)
        if setup.replay is None:
            self._ycsb[scenario.workload.name, scenario.workload.records] = None
            return
        source = _source(setup.replay.workload)
        self._replayed[source] = self._replayed.get(source, 0) | int.from_bytes(setup.replay.replayed)
        self._asked.setdefault(_source(scenario.workload), source)
        self._asked[source] = source

    def _use(self, topology: str, table: TableFormat, sites: Iterable[str]) -> None:
        self._tables.setdefault((topology, table), set()).update(sites)

    def write(self, settings: Mapping[str, Any], stage: Path, folder: Path) -> None:
        """Record the files that ``settings`` name in ``stage``, whose content will move to ``folder``."""
        records: dict[str, Record] = {}
        for each in filter(_is_users, inputs_in(still_read(settings))):
            (stage / INDEX).parent.mkdir(exist_ok=True)
            if each.given not in records:
                records[each.given] = Record(_directory(each, folder), "" if each.kind == "code" else checksum(each))
            known = records[each.given].readings
            known += [reading for reading in self._readings(each, stage, settings) if reading not in known]
        if records:
            (stage / INDEX).write_bytes(msgspec.json.encode(Index(INDEX_FORMAT, records)) + b"\n")

    def _readings(self, each: Input, stage: Path, settings: Mapping[str, Any]) -> list[Reading]:
        if each.kind == "topology":
            return [*self._table_readings(each, settings.get("sites") or ())]
        if each.kind == "profile":
            for_site = each.key.startswith("profile.sites.")
            return [Reading({"for": "site"} if for_site else {}, file_values(each.name, Path(), for_site=for_site))]
        return [*self._ycsb_readings(each), *self._trace_readings(each, stage)] if each.kind == "workload" else []

    def _table_readings(self, each: Input, named: Sequence[str]) -> Iterator[Reading]:
        """A study may use only the first of the ``named`` sites, but its repeat looks up all."""
        for (name, table), used in self._tables.items():
            if name == each.name:
                topology = load_topology(name, table=table).for_folder()
                looked_up: tuple[str, ...] = ()
                with suppress(ConfigError):  # the study varies the sites too
                    looked_up, _ = resolve_sites(topology, named)
                yield Reading(table.given(), table_values(topology.restricted([*used, *looked_up])))

    def _ycsb_readings(self, each: Input) -> list[Reading]:
        counts = [str(records) for name, records in self._ycsb if name == each.name]
        readings = []
        for records in ("", *counts) if counts else ():
            with suppress(ConfigError):  # a file may leave the number of records to the scenario
                readings.append(Reading({"records": records}, ycsb_values(each.name, records)))
        return readings

    def _trace_readings(self, each: Input, stage: Path) -> list[Reading]:
        import numpy as np

        written = {}
        for source, bits in self._replayed.items():
            if source.name == each.name:
                trace = trace_of(source)
                size = len(trace.rows)
                replayed = np.unpackbits(np.frombuffer(bits.to_bytes((size + 7) // 8), np.uint8), count=size)
                variant = sha256(msgspec.json.encode([each.given, layout_of(source)])).hexdigest()[:12]
                file = (stage / INDEX).with_name(f"requests-{variant}.parquet")
                written[source] = write_trace(trace, replayed.astype(bool), file)
        return [Reading(layout_of(asked), written[read]) for asked, read in self._asked.items() if read in written]


def _source(workload: Workload) -> Workload:
    """Keep only what says how to read the trace."""
    return Workload(name=workload.name, keys="trace", layout=workload.layout)


def _is_users(each: Input) -> bool:
    is_built_in = {
        "topology": each.name in topology_names(),
        "workload": not is_workload_file(each.name),
        "profile": not is_profile_file(each.name),
    }
    return not is_built_in.get(each.kind) and (each.exists or is_recorded(each.name))


def _directory(each: Input, folder: Path) -> str:
    """Return the masked way from ``folder`` to where ``each`` is a valid path."""
    directory = (Path() if is_recorded(each.name) else place_of(each.name)).resolve()
    return masked(relative(directory, folder))
