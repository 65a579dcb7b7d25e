"""Reads a history: detects its format from the content, and selects the model."""

import math
import re
from collections.abc import Hashable
from itertools import accumulate, chain
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from consensus_bench.contract import ConfigError
from consensus_bench.files.documents import read_document
from consensus_bench.files.shell import quoted
from consensus_bench.inputs.histories.edn import EdnError, read
from consensus_bench.inputs.histories.etcd import is_etcd, parse_etcd
from consensus_bench.inputs.histories.events import EXAMPLE
from consensus_bench.inputs.histories.fields import MAX_DEPTH
from consensus_bench.inputs.histories.jepsen import Fail, parse_jepsen
from consensus_bench.inputs.histories.recorded import Recorded, Source
from consensus_bench.inputs.histories.records import json_records, parse_records
from consensus_bench.inputs.histories.tables import csv_records
from consensus_bench.verification.linearizability import MODELS, Model, Operation

_MAX_BYTES: Final = 2_000_000_000
"""Checking takes twice a file's size in memory if its values are large, and nine times if they are small."""
_ETCD_CLIENTS: Final = "client-*/operations.json"
_EXPECTED: Final = "a history in EDN, JSON or CSV, a Jepsen log, or the folder of an etcd robustness report"


def read_history(
    path: Path, model: Model | None = None, fail: Fail = "did-not-happen", indeterminate: str | None = None
) -> Recorded:
    """Read the history at ``path``. Invalid input raises ``ConfigError``, with the line number if there is one.

    ``model`` defaults to "cas-register" if the history contains a compare-and-set. Otherwise it is "kv" for a key-value
    history (get, put, append) and "register" for any other. A failure whose error matches the regular expression
    ``indeterminate`` may or may not have taken effect, like Jepsen's ``:info``."""
    try:
        pattern = None if indeterminate is None else re.compile(indeterminate, re.IGNORECASE)
    except re.error as error:
        raise ConfigError(f"--indeterminate {indeterminate!r}: invalid regular expression: {error}") from None
    source = _source(path)
    try:
        recorded = _parse(source, fail, pattern)
    except EdnError as error:
        source.refuse(error.at, str(error))
    if not recorded.offsets:
        expected = f"events like {EXAMPLE}, a Jepsen log, or records with op, value, start and end"
        raise ConfigError(f"{path}: no operations found: expected {expected}")
    if model == "register":
        source.ambiguity = ""
    return _with_model(recorded, model)


def _source(path: Path) -> Source:
    report = path.absolute().parent.parent
    if path.absolute().match(_ETCD_CLIENTS) and len(list(report.glob(_ETCD_CLIENTS))) > 1:
        raise ConfigError(f"{path}: covers only one of several clients: pass the folder {report}")
    files = sorted(path.glob(_ETCD_CLIENTS)) or [path]
    documents = (read_document(file, _EXPECTED, math.inf if file.is_fifo() else _MAX_BYTES) for file in files)
    texts = [text.replace("\u00a0", " ") for text in documents]  # no-break spaces from web pages
    starts = accumulate((len(text) + 1 for text in texts), initial=0)
    return Source(str(path), "\n".join(texts), list(zip(starts, map(str, files), strict=False)))


def _parse(source: Source, fail: Fail, indeterminate: re.Pattern[str] | None) -> Recorded:
    records = json_records(source)
    if first := next(records, None):
        records = chain([first], records)
        return parse_etcd(source, records) if is_etcd(first[1]) else parse_records(source, records, indeterminate)
    if rows := csv_records(source):
        return parse_records(source, rows, indeterminate)
    return parse_jepsen(source, fail, indeterminate)


def _with_model(recorded: Recorded, model: Model | None) -> Recorded:
    first: dict[str, int] = {}
    for operation in chain(recorded.operations, (operation for _, operation in recorded.failed)):
        first.setdefault(operation.kind, operation.invoked)
    model = model or ("cas-register" if "cas" in first else recorded.model)
    for kind, event in first.items():
        if kind not in MODELS[model]:
            fitting = [name for name, known in MODELS.items() if first.keys() <= set(known)]
            remedy = f"use --model {fitting[0]}" if fitting else "no model supports all operations in this file"
            recorded.source.refuse(recorded.offsets[event], f"model {model} does not support {kind}; {remedy}")
    operations = list(map(_empty_as_nil, recorded.operations)) if model == "kv" else recorded.operations
    return replace(recorded, model=model, operations=operations)


def _empty_as_nil(operation: Operation) -> Operation:
    """Replace "" and [] by nil, since a key-value store may return any of the three for a missing key."""
    if operation.kind == "append" and operation.value in ("", None):  # changes and observes nothing
        return replace(operation, kind="get", value=None, answered=None)
    if operation.result in ("", ()) or operation.value in ("", ()):
        value, result = (None if v in ("", ()) else v for v in (operation.value, operation.result))
        return replace(operation, value=value, result=result)
    return operation


def read_value(text: str) -> Hashable:
    """One EDN value from the command line. Raises ``ConfigError``."""
    try:
        values = list(read(text, MAX_DEPTH))
    except EdnError as error:
        raise ConfigError(f"--initial {text!r}: {error}") from None
    if len(values) != 1:
        example = quoted('"text"')
        raise ConfigError(f"--initial {text!r}: expected one value, such as nil, 0 or {example}")
    value: Hashable = values[0]
    return value
