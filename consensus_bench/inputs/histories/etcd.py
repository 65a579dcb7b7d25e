"""Parses the client reports of etcd's robustness tests (github.com/etcd-io/etcd, tests/robustness/model/types.go).

Each request is projected onto the keys that it reads or writes. The projection only drops constraints, so any violation
also violates etcd's own model. A history that passes here may still fail etcd's validation; ``_SCOPE`` lists what is
not checked.
"""

from collections.abc import Hashable, Iterable, Iterator, Mapping
from itertools import zip_longest
from typing import Any, Final, Literal

import msgspec

from consensus_bench.inputs.histories.edn import Symbol
from consensus_bench.inputs.histories.recorded import Interval, Recorded, Source, from_intervals
from consensus_bench.inputs.histories.records import Record

_SCOPE: Final = (
    "leases never expire. Only each key's values are checked; revisions, transaction conditions, atomicity across "
    "keys, lease revocation and keys missing from a range response are not"
)
type _Access = tuple[str, str, Hashable, Hashable]
"""One access to a key: (key, "get" or "put", value written, value read)."""


class _Go(msgspec.Struct, frozen=True, rename="pascal"):
    """A Go struct in JSON; zero values may be omitted."""


class _Value(_Go, frozen=True):
    value: str = ""
    hash: int = 0


class _KeyValue(_Go, frozen=True):
    key: str = ""
    value: _Value | str = ""
    lease: int = msgspec.field(default=0, name="LeaseID")

    def content(self) -> Hashable:
        """Return the value, or its hash if etcd recorded only that, as it does for long values."""
        if isinstance(self.value, str):
            return self.value
        return Symbol(f"hash-{self.value.hash}") if self.value.hash else self.value.value


class _Range(_Go, frozen=True):
    start: str = ""
    end: str = ""
    revision: int = 0
    keys_only: bool = False


class _Step(_Go, frozen=True):
    type: Literal["range-operation", "put-operation", "delete-operation"]
    range: _Range = _Range()
    put: _KeyValue = _KeyValue()
    delete: _KeyValue = _KeyValue()


class _Txn(_Go, frozen=True):
    operations_on_success: list[_Step] | None = None
    operations_on_failure: list[_Step] | None = None


class _Request(_Go, frozen=True):
    type: Literal["range", "txn", "leaseGrant", "leaseRevoke", "defragment", "compact"]
    range: _Range | None = None
    txn: _Txn | None = None
    lease_revoke: _KeyValue | None = None


class _Result(_Go, frozen=True):
    kvs: list[_KeyValue] | None = msgspec.field(default=None, name="KVs")
    deleted: int | None = None


class _TxnResult(_Go, frozen=True):
    failure: bool = False
    results: list[_Result] | None = None


class _Response(_Go, frozen=True):
    txn: _TxnResult | None = None
    range: _Result | None = None
    error: str = ""
    client_error: str = ""
    partial_response: bool = False
    persisted: bool = False


class _Call(_Go, frozen=True):
    input: _Request
    output: _Response
    call: int
    end: int = msgspec.field(name="Return")
    client_id: int = 0


def is_etcd(record: Mapping[str, Any]) -> bool:
    """Return whether the record's input is an etcd request."""
    request = record.get("Input")
    parts = ("Range", "Txn", "LeaseGrant", "LeaseRevoke", "Defragment", "Compact")
    return isinstance(request, dict) and not request.keys().isdisjoint(parts)


def parse_etcd(source: Source, records: Iterable[Record]) -> Recorded:
    """Return the reads and writes of ``records``, with one register per key."""
    source.assume(_SCOPE)
    if len(source.files) == 1:
        source.assume("the file has the operations of all clients")
    calls = []
    for at, record in records:
        try:
            calls.append((at, msgspec.convert(record, _Call)))
        except (msgspec.ValidationError, UnicodeError) as error:
            source.refuse(at, f"not an operation of etcd's robustness tests: {error}")
    leased: dict[int, set[str]] = {}
    for _, call in calls:
        for step in _both_branches(call.input):
            if step.put.lease:
                leased.setdefault(step.put.lease, set()).add(step.put.key)
    intervals = []
    for at, call in calls:
        request = call.input
        response = call.output
        end = None
        accesses: Iterable[_Access]
        if response.client_error:
            continue
        if request.lease_revoke:
            # A later put may have detached a key from the lease, so each deletion may or may not take effect.
            accesses = [(key, "put", None, None) for key in sorted(leased.get(request.lease_revoke.lease, ()))]
        elif response.error or response.partial_response or response.persisted:
            accesses = [access for step in _both_branches(request) for access in _accesses(step, None)]
        else:
            accesses = _completed(request, response)
            end = call.end
        intervals += [Interval(at, call.client_id, *access, call.call, end) for access in accesses]
    if empty := next((interval for interval in intervals if not interval.key), None):
        source.refuse(empty.at, "the request has no key in Range.Start, Put.Key or Delete.Key")
    return from_intervals(source, "register", intervals)


def _both_branches(request: _Request) -> list[_Step]:
    txn = request.txn or _Txn()
    return [*(txn.operations_on_success or ()), *(txn.operations_on_failure or ())]


def _completed(request: _Request, response: _Response) -> Iterator[_Access]:
    if request.range:
        yield from _accesses(_Step("range-operation", request.range), response.range)
    if request.txn:
        outcome = response.txn or _TxnResult()
        steps = request.txn.operations_on_failure if outcome.failure else request.txn.operations_on_success
        for step, result in zip_longest(steps or (), outcome.results or ()):
            if step:
                yield from _accesses(step, result)


def _accesses(step: _Step, result: _Result | None) -> Iterator[_Access]:
    if step.type == "put-operation":
        yield step.put.key, "put", step.put.content(), None
    elif step.type == "delete-operation":
        yield step.delete.key, "get" if result and result.deleted == 0 else "put", None, None
    elif result and step.range.revision <= 0:  # a read at a given revision is stale on purpose
        with_values = None if step.range.keys_only else result.kvs
        for found in with_values or ():
            yield found.key or step.range.start, "get", None, found.content()
        if not result.kvs and not step.range.end:
            yield step.range.start, "get", None, None
