"""Damaged or absurd input gives each parser a result or an input error, and never another exception."""

import json
import re
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.histories.reader import read_history
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.inputs.latency.prices import load_prices
from consensus_bench.inputs.workloads.trace_file import parse_trace
from consensus_bench.inputs.workloads.ycsb import parse_ycsb
from consensus_bench.measure.limits import parse_limits
from consensus_bench.scenario.measured_disks import read_measurement
from consensus_bench.scenario.study_grid import parse_vary
from consensus_bench.simulation.faults.parsing import fault_line, parse_fault

MUTATIONS = 40
ABSURD = ["", "0", "-1", "nan", "1e999", "9" * 30, "9" * 400, "null", "[]", "{}", '"', "\\ud800", "\n", ",", "é", "\0"]

FSYNC = "etcd_disk_wal_fsync_duration_seconds"
TIMES = {"min": 1e6, "max": 9e6, "mean": 2e6, "stddev": 1e6, "N": 500}
FIO = json.dumps({"fio version": "fio-3.33", "jobs": [{"write": {"total_ios": 501}, "sync": {"lat_ns": TIMES}}]})
PUT = {"Type": "put-operation", "Put": {"Key": "a", "Value": {"Value": "1"}}}
REQUEST = {"Type": "txn", "Txn": {"OperationsOnSuccess": [PUT]}}
ETCD = json.dumps({"Input": REQUEST, "Call": 1, "Return": 2, "Output": {"Error": ""}})


@pytest.fixture(autouse=True)
def _in_tmp_path(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def saved(text, name="input"):
    Path(name).parent.mkdir(exist_ok=True)
    Path(name).write_text(text, encoding="utf-8")
    return Path(name)


def history(text):
    return read_history(saved(text))


def fault(text):
    return fault_line(parse_fault(text))


def prices(text):
    return load_prices(load_topology(str(saved("from,to,rtt_ms\na,b,10\n", "rtt.csv"))), saved(text))


SAMPLES = {
    "fault": (fault, "crash:leader@5"),
    "limit": (lambda text: parse_limits([text], ["p99_ms"], ["raft"]), "raft.p99_ms=200"),
    "vary": (lambda text: parse_vary({"size": text}), "1,2KB,10:50:10"),
    "fio": (
        read_measurement,
        "log: (groupid=0, jobs=1): err= 0: pid=9\n  write: IOPS=625, BW=1KiB/s (1kB/s)(1MiB/8000msec)\n"
        "  fsync/fdatasync/sync_file_range:\n    sync (usec): min=500, max=9000, avg=1500.00, stdev=750.00\n"
        "    sync percentiles (usec):\n     | 50.00th=[ 1400], 99.00th=[ 3000]\n  issued rwts: total=0,5000,0,4999\n",
    ),
    "fio as JSON": (read_measurement, FIO),
    "Prometheus": (
        read_measurement,
        f'{FSYNC}_bucket{{le="0.002"}} 900\n{FSYNC}_bucket{{le="0.004"}} 1000\n{FSYNC}_bucket{{le="+Inf"}} 1000\n',
    ),
    "pg_test_fsync": (
        read_measurement,
        "5 seconds per test\nCompare file sync methods using one 8kB write:\n  fdatasync 800.0 ops/sec 1250 usecs/op\n",
    ),
    "trace": (lambda text: parse_trace(text.encode(), "t"), "time,operation,key,size\n0,put,a,1024\n0.25,get,a,0\n"),
    "YCSB": (lambda text: parse_ycsb(text, "w"), "recordcount=1000\nreadproportion=0.5\nupdateproportion=0.5\n"),
    "table": (lambda text: load_topology(str(saved(text))), "from,to,rtt_ms\na,b,10\na,c,20\nb,c,25\n"),
    "matrix": (lambda text: load_topology(str(saved(text))), ",a,b\na,0,10\nb,10,0\n"),
    "ping": (
        lambda text: load_topology(str(saved(text, "pings/a.txt").parent)),
        "PING b (10.0.0.1): 56 data bytes\n--- b ping statistics ---\n3 packets transmitted, 3 packets received\n"
        "round-trip min/avg/max = 10/11/14 ms\n",
    ),
    "prices": (prices, "source,destination,usd_per_gb\na,b,0.02\n"),
    "EDN": (history, "{:process 0 :type :invoke :f :cas :value [1 2]}\n{:process 0 :type :ok :f :cas :time 5}\n"),
    "Jepsen log": (history, "0 :invoke :write 4\n0 :ok :write 4\n1 :invoke :read nil\n1 :fail :read nil timeout\n"),
    "records": (history, '{"op": "put", "value": 1, "start": 1, "end": 2}\n{"op": "get", "value": 1, "start": 3}\n'),
    "CSV history": (history, "op,key,value,start,end\nput,a,1,1,2\nget,a,1,3,4\n"),
    "etcd": (history, ETCD),
}


def mutated(text, draw):
    """Replace one or two words, numbers or signs by an absurd one, or by another of the text."""
    tokens = re.findall(r"[\w.]+|.", text, re.DOTALL)
    for _ in range(draw.randint(1, 2)):
        tokens[draw.randrange(len(tokens))] = draw.choice(ABSURD if draw.random() < 0.8 else tokens)
    return "".join(tokens)


@pytest.mark.parametrize("name", SAMPLES)
def test_mutated_input_gives_a_result_or_an_input_error(name):
    parse, sample = SAMPLES[name]
    assert parse(sample)

    draw = Random(name)
    for _ in range(MUTATIONS):
        with suppress(ConfigError):
            parse(mutated(sample, draw))


@pytest.mark.parametrize(
    ("parse", "text"),
    [
        (read_measurement, FIO.replace("501", "9" * 400)),
        (history, ETCD.replace("Error", "Err\\ud800or")),
        (fault, "crash:leader@" + "9" * 30),
    ],
    ids=["count", "surrogate", "time"],
)
def test_absurd_input_is_refused(parse, text):
    with pytest.raises(ConfigError):
        parse(text)
