"""No transaction is split or merged in silence: lists of keys, columns of IDs, and YCSB's transactions."""

import json
import random
import re
import shlex
from itertools import islice
from pathlib import Path
from statistics import fmean

import pytest
from pytest import approx

from consensus_bench.contract import Command, ConfigError
from consensus_bench.inputs.workloads.sources import parse_workload, workload_table
from consensus_bench.inputs.workloads.trace_file import parse_trace
from consensus_bench.inputs.workloads.trace_layout import TraceLayout
from consensus_bench.simulation.workload import operations

_draw = random.Random(1)
TRANSACTIONS = [[f"k{key}" for key in _draw.sample(range(40), _draw.randint(2, 4))] for _ in range(60)]


def parse(lines, **layout):
    return parse_trace("\n".join(lines).encode(), "t", TraceLayout(**layout))


def rows(title, id_of=lambda number, place: 700 + number, apart_ms=0):
    """A row for each key. With ``apart_ms``, the transactions interleave."""
    statements = [
        (number + apart_ms * place, id_of(number, place), key)
        for number, keys in enumerate(TRANSACTIONS)
        for place, key in enumerate(keys)
    ]
    return [f"time_ms,{title},op,key", *(f"{ms},{cell},put,{key}" for ms, cell, key in sorted(statements))]


def lists(form):
    return [json.dumps({"time_ms": ms, "op": "put", "key": form(keys)}) for ms, keys in enumerate(TRANSACTIONS)]


def commands(trace):
    return trace.rows.tolist(), trace.more_keys.tolist()


def remedies(lines):
    """Return the settings that the refusal offers, as a shell would pass them."""
    with pytest.raises(ConfigError) as refusal:
        parse(lines)
    words = [shlex.split(word)[0] for word in re.findall(r"--set ('.*?'(?=,|$)|[^\s,]+)", str(refusal.value))]
    return [dict([word.removeprefix("workload.").split("=", 1)]) for word in words]


FORMS = {
    "list": list, "tuple": lambda keys: repr(tuple(keys)), "numpy": lambda keys: repr(keys).replace(",", ""),
    "postgres": lambda keys: "{" + ",".join(keys) + "}", "semicolons": ";".join, "commas": ", ".join, "bars": "|".join,
    "spaces": " ".join,
}  # fmt: skip


@pytest.mark.parametrize("form", FORMS)
def test_a_list_of_keys_is_refused_and_both_remedies_work(form):
    several, composite = remedies(lists(FORMS[form]))
    assert commands(parse(lists(FORMS[form]), **several)) == commands(parse(rows("id"), command_column="id"))
    assert parse(lists(FORMS[form]), **composite).more_keys is None


def test_a_few_lists_among_single_keys_are_refused():
    assert len(remedies(lists(lambda keys: ";".join(keys) if len(keys) == 4 else keys[0]))) == 2


@pytest.mark.parametrize("form", ["user {}", "users/{}", "[{}]"])
def test_other_keys_are_not_taken_for_lists(form):
    assert len(parse(lists(lambda keys: form.format(keys[0]))).rows) == len(TRANSACTIONS)


def test_the_keys_of_a_list_share_the_size_of_their_row_and_join_its_transaction():
    lines = ["id,time_ms,op,key,size", "1,0,get,a;b,", "1,1,put,c;d;e,100", "2,5,put,a,7"]
    trace = parse(lines, key_list="several", command_column="id")
    assert (trace.rows["size"].tolist(), trace.written_counts().tolist()) == ([100, 7], [3, 1])


@pytest.mark.parametrize("title", ["xid", "request_id", "Transaction ID", "$(date) <x>"])
@pytest.mark.parametrize("apart_ms", [0, 1.5])
def test_a_column_of_ids_is_refused_whatever_its_title_and_both_remedies_work(title, apart_ms):
    lines = rows(title, apart_ms=apart_ms)
    joined, apart = remedies(lines)
    assert len(parse(lines, **joined).rows) == len(TRANSACTIONS)
    assert len(parse(lines, **apart).rows) == len(lines) - 1


@pytest.mark.parametrize("id_of", [
    lambda number, place: number % 7, lambda number, place: f"{number}.{place}", lambda number, place: number // 30,
    lambda number, place: f"12:00:{number:02}", lambda number, place: "-",
], ids=["client", "unique", "phase", "clock", "missing"])  # fmt: skip
def test_other_columns_are_not_taken_for_ids_whatever_their_title(id_of):
    lines = rows("txn_id", id_of)
    assert len(parse(lines).rows) == len(lines) - 1


@pytest.mark.parametrize(("column", "warnings"), [("", 1), ("none", 0)])
def test_skipped_begins_and_commits_without_an_id_get_a_warning(column, warnings):
    lines = ["time_ms,op,key", "0,BEGIN,", "1,put,a", "2,put,b", "3,COMMIT,"]
    found = parse(lines, operation_map="begin=skip,commit=skip", command_column=column).warnings
    assert sum("command_column" in warning for warning in found) == warnings


@pytest.mark.parametrize(("given", "count"), [({}, 4), ({"keys_per_command": 2}, 2)])
@pytest.mark.parametrize("distribution", ["zipfian", "hotspot"])
def test_each_operation_of_a_ycsb_transaction_draws_its_own_kind(given, count, distribution, tmp_path):
    mix = "readproportion=0.7\nupdateproportion=0.2\nreadmodifywriteproportion=0.1"
    file = Path(tmp_path, "bank.properties")
    file.write_text(f"recordcount=1000\nrequestdistribution={distribution}\n{mix}\noperationspertransaction=4\n")
    workload = parse_workload({"preset": str(file), **given})
    assert parse_workload(workload_table(workload)) == workload

    drawn = [Command(0, 0, *each) for each in islice(operations(workload, 1, 0), 3000)]
    assert {len(each.keys) for each in drawn} == {count}
    assert fmean(each.write_count for each in drawn) == approx(0.3 * count, rel=0.05)
    assert fmean(each.write_count == 1 for each in drawn) == approx(count * 0.3 * 0.7 ** (count - 1), abs=0.03)
    assert fmean(each.kind == "swap" for each in drawn) == approx(1 - 0.9**count, abs=0.03)
    if distribution == "hotspot":
        assert fmean(key < 200 for each in drawn for key in each.keys) == approx(0.8, abs=0.02)
