"""A history gets the same verdict in every event format and encoding."""

import gzip
import json
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from checking_helpers import slow
from click.testing import CliRunner

from consensus_bench.cli.check_history import command
from consensus_bench.contract import ConfigError
from consensus_bench.inputs.histories.reader import read_history

Event = tuple[int, str, str, object]
"""Process, type, operation and value."""

LINEARIZABLE: list[Event] = [
    (0, "invoke", "write", 15),
    (3, "invoke", "read", None),
    (0, "ok", "write", 15),
    (3, "ok", "read", 15),
    (0, "invoke", "cas", [15, 27]),
    (0, "info", "cas", [15, 27]),
    (4, "invoke", "read", None),
    (4, "ok", "read", 27),
]
VIOLATING = [*LINEARIZABLE[:-1], (4, "ok", "read", 35)]


def edn(value: object) -> str:
    if isinstance(value, list):
        return f"[{' '.join(map(edn, value))}]"
    return "nil" if value is None else json.dumps(value)


def maps(events: list[Event], tag: str = "") -> Iterator[str]:
    """Format events as Jepsen's EDN maps, including one nemesis event."""
    nemesis = '{:type :info, :f :kill, :value {"n1" #{"n2"}}, :process :nemesis'
    shown = [
        f"{{:type :{type_}, :f :{f}, :value {edn(value)}, :process {process}"
        + (", :error [:timeout nil]" if type_ == "info" else "")
        for process, type_, f, value in events
    ]
    for index, event in enumerate([*shown[:3], nemesis, *shown[3:]]):
        yield f"{tag}{event}, :time {index * 10}, :index {index}}}"


def lines(events: list[Event], before: str = "", between: str = "\t") -> Iterator[str]:
    for process, type_, f, value in events:
        error = [":timeout"] if type_ == "info" else []
        yield before + between.join([str(process), f":{type_}", f":{f}", edn(value), *error])
    yield before + between.join([":nemesis", ":info", ":start", '{"n1" #{"n2"}, "n2" [}'])


def objects(events: list[Event]) -> list[dict[str, object]]:
    named = [dict(zip(("process", "type", "f", "value"), event, strict=True)) for event in events]
    return [*named, {"process": "nemesis", "type": "info", "f": "kill", "value": None}]


LOG = "2021-02-26 23:39:01,300{GMT}\tINFO\t[jepsen worker 0] jepsen.util: "
TEST_MAP = """\
2021-02-26 23:39:00,002{GMT}\tINFO\t[jepsen test runner] jepsen.core: Running test:
{:remote #jepsen.control.Remote{:conn #object[reify "0x54"]}
 :histories #<Atom@6a9344f5: #{}>
 :generator ({:type :invoke, :f :read, :value nil}
             {:type :invoke,
              :f :write, :value 3})}

2021-02-26 23:39:00,900{GMT}\tINFO\t[jepsen test runner] jepsen.core: Relative time begins now
"""

FORMS: dict[str, Callable[[list[Event]], str]] = {
    "history.edn": lambda events: "\n".join(maps(events)) + "\n",
    "records": lambda events: "\n".join(maps(events, "#jepsen.history.Op")),
    "a vector": lambda events: f"; from a test\n[{' '.join(maps(events))}]\n",
    "a list over many lines": lambda events: "(" + "\n".join(maps(events)).replace(", ", ",\n ") + ")",
    "Knossos' vectors": lambda events: "\n".join(f"[{line}]" for line in [*lines(events, "", "  ")][:-1]),
    "maps with line numbers": lambda events: "\n".join(f"{n:6}\t{e}" for n, e in enumerate(maps(events), 1)),
    "maps in a log": lambda events: "\n".join(LOG + event for event in maps(events)),
    "maps among other lines": lambda events: "\nINFO [worker] still busy\n".join(maps(events)),
    "history.txt": lambda events: "\n".join(lines(events)) + "\n",
    "pasted with spaces": lambda events: "\n".join(line.expandtabs() for line in lines(events)),
    "pasted from a web page": lambda events: "\n".join(lines(events, "", "\u00a0\u00a0")),
    "pasted with line numbers": lambda events: "\n".join(f"{n:6}\t{e}" for n, e in enumerate(lines(events), 1)),
    "jepsen.log of 2014": lambda events: "\n".join(lines(events, "INFO  jepsen.util - ")),
    "jepsen.log of 2020": lambda events: "\n".join(
        lines(events, "INFO [2020-06-02 15:32:50,002] worker 1 - jepsen.util ")
    ),
    "jepsen.log": lambda events: TEST_MAP + "\n".join(lines(events, LOG)),
    "JSON lines": lambda events: "\n".join(map(json.dumps, objects(events))),
    "a JSON array": lambda events: json.dumps(objects(events), indent=1),
    "pasted with fences": lambda events: f"```json\n{json.dumps(objects(events), indent=1)}\n```\n",
    "JSON with names from Go": lambda events: json.dumps(
        [{k.title(): v for k, v in o.items()} for o in objects(events)]
    ),
}
ENCODINGS: dict[str, Callable[[str], bytes]] = {
    "plain": str.encode,
    "Windows": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
    "classic Mac OS": lambda text: text.replace("\n", "\r").encode(),
    "UTF-16": lambda text: text.encode("utf-16"),
    "gzip": lambda text: gzip.compress(text.encode()),
}


def status(tmp_path: Path, content: bytes) -> int:
    file = tmp_path / "some.file"
    file.write_bytes(content)
    return CliRunner().invoke(command, [str(file)], catch_exceptions=False).exit_code


REPORTS: dict[str, Callable[[list[Event]], list[str]]] = {
    "lines": lambda events: ["The longest order:", *lines(events[:-1]), "", "It cannot go on:", *lines(events[-1:])],
    "no heading": lambda events: [*lines(events, "  ")],
    "maps": lambda events: [f"{LOG.replace('util', 'core')}{{:valid? false", *maps(events, " :op "), *maps(events)],
    "vectors": lambda events: ["Analysis invalid!", *(f"[{line}]" for line in lines(events, "", " "))],
}


@pytest.mark.parametrize("report", REPORTS)
@pytest.mark.parametrize("margin", ["", "control_1 | "])
@pytest.mark.parametrize("form", ["jepsen.log of 2014", "jepsen.log of 2020", "jepsen.log", "maps in a log"])
def test_closing_report_adds_no_operations(tmp_path: Path, form: str, margin: str, report: str) -> None:
    log = [*FORMS[form](VIOLATING).split("\n"), *REPORTS[report](VIOLATING)]
    assert status(tmp_path, "".join(f"{margin}{line}\n" for line in log).encode()) == 1
    assert len(read_history(tmp_path / "some.file").operations) == 4


def test_any_common_prefix_marks_the_events(tmp_path: Path) -> None:
    assert (
        status(tmp_path, "\n".join([*lines(VIOLATING, "12:00:01 INFO "), *REPORTS["lines"](VIOLATING)]).encode()) == 1
    )
    assert status(tmp_path, ("pasted: " + FORMS["history.txt"](VIOLATING)).encode()) == 1


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("encoding", ["plain", "Windows"])
def test_every_form_gives_the_same_verdict(tmp_path: Path, form: str, encoding: str) -> None:
    assert status(tmp_path, ENCODINGS[encoding](FORMS[form](LINEARIZABLE))) == 0
    assert status(tmp_path, ENCODINGS[encoding](FORMS[form](VIOLATING))) == 1


@pytest.mark.parametrize(
    "form", ["history.edn", *map(slow, ["JSON lines", "a vector", "history.txt", "jepsen.log of 2014", "a JSON array"])]
)
def test_truncated_file_causes_no_false_violation(tmp_path: Path, form: str) -> None:
    text = FORMS[form](LINEARIZABLE)
    wrong = []
    for length in range(len(text) - 120, len(text)):
        with suppress(ConfigError):
            if status(tmp_path, text[:length].encode()) == 1:
                wrong.append(text[:length][-40:])
    assert not wrong


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_every_encoding_gives_the_same_verdict(tmp_path: Path, encoding: str) -> None:
    for events, expected in ((LINEARIZABLE, 0), (VIOLATING, 1)):
        assert status(tmp_path, ENCODINGS[encoding](FORMS["history.txt"](events))) == expected


def test_a_history_beyond_the_limit_is_refused_unread(tmp_path: Path) -> None:
    path = tmp_path / "history.edn"
    with path.open("wb") as file:
        file.truncate(2_000_000_001)  # sparse
    with pytest.raises(ConfigError, match="2000 MB"):
        read_history(path)
