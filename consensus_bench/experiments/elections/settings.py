"""The settings of an election experiment, their validation and their command line."""

from __future__ import annotations

import math
import shlex
from typing import Any, Final

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.contract.errors import at_least
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.experiments.config.toml import to_toml
from consensus_bench.experiments.elections.trial import Range, Trial
from consensus_bench.experiments.upgrades.scenarios import VERSION
from consensus_bench.topology import TableFormat, load_topology
from consensus_bench.topology.deployment import resolve_sites
from consensus_bench.topology.matrix import ZONE_RTT_MS

BASIC: Final = {"pre_vote": False, "check_quorum": False}
"""PreVote and CheckQuorum are off by default here, to match the election experiments in the Raft paper and thesis."""
LOGS: Final = ("equal", "staggered")
SINCE: Final = ("last-heartbeat", "crash")
MAX_TRIALS: Final = 10_000_000


class Elections(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of an election experiment. Times are in ms, and (low, high) ranges are sampled uniformly.

    Delays come either from ``one_way`` (``constant:MS`` or ``uniform:LOW,HIGH``) or from a ``topology`` with one server
    at each of ``sites``. The last ``down`` servers are down. ``zone_rtt_ms`` is the RTT between zones of a region.

    ``logs`` is "equal", or "staggered" to give each running server a log of a different length. ``since`` is the event
    from which election time is measured: "last-heartbeat" (the default with equal logs) or "crash" (the default with
    staggered logs).
    """

    protocol: str = "raft"
    servers: int | None = None
    down: int = 1
    one_way: str | None = None
    topology: str | None = None
    sites: tuple[str, ...] = ()
    zone_rtt_ms: float | None = None
    table: dict[str, str] = {}
    """Overrides for reading the topology's file: the fields of ``TableFormat``."""
    election_timeout: Range = (300.0, 600.0)
    logs: str = "equal"
    vote_write: Range = (0.0, 0.0)
    candidate_write: Range = (0.0, 0.0)
    since: str = ""
    trials: int = 1000
    seed: int = 1
    options: dict[str, Any] = {}
    jobs: int = 0
    out: str = ""


RANGES: Final = ("election_timeout", "vote_write", "candidate_write")


def command_line(e: Elections) -> str:
    """Return the ``consensus-bench elections`` command that reproduces ``e``."""
    args = ["consensus-bench", "elections"]
    for field in e.__struct_fields__:
        value = getattr(e, field)
        if field in ("options", "table", "jobs", "out") or value == getattr(Elections(), field):
            continue
        text = ",".join(value) if field == "sites" else _pair(value) if field in RANGES else f"{value}"
        flag = {"servers": "replicas", "trials": "runs", "zone_rtt_ms": "zone-rtt"}.get(field, field.replace("_", "-"))
        args += [f"--{flag}", text]
    args += TableFormat.of(e.table).flags()
    for name, value in e.options.items():
        args += ["--set", f"{name}={','.join(map(str, value)) if isinstance(value, list | tuple) else value}"]
    return shlex.join(args)


class Prepared(msgspec.Struct, frozen=True):
    """A validated experiment with all defaults resolved."""

    identity: dict[str, Any]
    trial: Trial
    since_crash_ns: int
    """The maximum time from the leader's last heartbeat to its crash. The actual time is drawn uniformly.

    If this is 0, election time is measured from the heartbeat.
    """
    trials: int
    seed: int


def prepare(e: Elections) -> Prepared:
    """Validate ``e`` and resolve its defaults. Raises ``ConfigError`` for invalid settings."""
    if e.trials < 1 or e.trials > MAX_TRIALS:
        raise ConfigError(f"--runs {e.trials}: must be from 1 to {MAX_TRIALS:,}")
    for name, value, choices in (("logs", e.logs, LOGS), ("since", e.since or SINCE[0], SINCE)):
        if value not in choices:
            raise ConfigError(f"--{name} {value}: choose from {', '.join(choices)}")
    for name, bounds in (("election-timeout", e.election_timeout), ("vote-write", e.vote_write),
                         ("candidate-write", e.candidate_write)):  # fmt: skip
        _check_range(f"--{name}", bounds)
    if e.election_timeout[0] <= 0:
        raise ConfigError(f"--election-timeout {_pair(e.election_timeout)}: must be above 0")
    sites, delay_ns, one_way = _delays(e)
    size = len(delay_ns)
    at_least(0, down=e.down)
    if size - e.down < size // 2 + 1:
        max_down = size - (size // 2 + 1)
        raise ConfigError(
            f"--down {e.down}: a majority of {size} servers must be up, so at most {max_down} can be down"
        )
    options = _options(e, size)
    since = e.since or ("crash" if e.logs == "staggered" else "last-heartbeat")
    resolved = {
        **msgspec.structs.asdict(e), "servers": size, "sites": sites, "since": since, "options": options,
        "one_way": None if sites else e.one_way or _DEFAULT_ONE_WAY,
    }  # fmt: skip
    del resolved["jobs"], resolved["out"]
    if e.zone_rtt_ms is None:
        del resolved["zone_rtt_ms"]
    if not e.table:
        del resolved["table"]
    identity = msgspec.json.decode(msgspec.json.encode(resolved))  # tuples become lists, as in a saved manifest
    trial = Trial(
        protocol=e.protocol,
        survivors=size - e.down,
        delay_ns=delay_ns,
        one_way=one_way,
        staggered=e.logs == "staggered",
        vote_write=e.vote_write,
        candidate_write=e.candidate_write,
        options=options,
    )
    window = round(options["heartbeat_ms"] * 1e6) if since == "crash" else 0
    return Prepared(identity, trial, window, e.trials, e.seed)


def scenario_text(prepared: Prepared) -> str:
    """Return the scenario file that repeats the experiment. It omits what follows from other settings in the file."""
    data = {key: value for key, value in prepared.identity.items() if value not in (None, [])}
    options = {name: value for name, value in data["options"].items() if value is not None}
    if options["heartbeat_ms"] == options.pop("election_timeout_ms")[0] / 2:
        del options["heartbeat_ms"]
    if "sites" in data:
        del data["servers"]
    protocols = [data.pop("protocol")]
    return to_toml({"version": VERSION, "kind": "elections", "protocols": protocols, **data, "options": {"*": options}})


_DEFAULT_ONE_WAY: Final = "uniform:30,40"


def _pair(bounds: Range) -> str:
    return ",".join(f"{value:g}" for value in bounds)


def _check_range(name: str, bounds: Range) -> None:
    low, high = bounds
    if not (math.isfinite(low) and math.isfinite(high) and low >= 0):
        raise ConfigError(f"{name} {_pair(bounds)}: must be two times in ms, neither negative")
    if low > high:
        raise ConfigError(f"{name} {_pair(bounds)}: the lower bound must come first, as in {_pair((high, low))}")


def _delays(e: Elections) -> tuple[tuple[str, ...], tuple[tuple[int, ...], ...], Range | None]:
    """Return the sites, the matrix of one-way delays in ns, and the range of random delays that overrides it."""
    if e.topology is None and not e.sites and not e.table:
        size = 5 if e.servers is None else e.servers
        at_least(1, replicas=size)
        bounds = _one_way(e.one_way or _DEFAULT_ONE_WAY)
        mean = round((bounds[0] + bounds[1]) / 2 * 1e6)
        return (), tuple(tuple(0 if a == b else mean for b in range(size)) for a in range(size)), bounds
    if e.one_way is not None:
        raise ConfigError(f"--one-way {e.one_way}: give either this or --topology and --sites")
    topology = load_topology(e.topology or "aws-2025", ZONE_RTT_MS if e.zone_rtt_ms is None else e.zone_rtt_ms, e.table)
    if not e.sites:
        raise ConfigError(f"--topology {topology.name}: give --sites too, one for each server")
    sites, _ = resolve_sites(topology, e.sites)
    if e.servers is not None and e.servers != len(sites):
        raise ConfigError(f"--replicas {e.servers}: {len(sites)} sites are given; omit --replicas")
    return sites, topology.select(sites).delays_ns(), None


def _one_way(text: str) -> Range:
    kind, _, rest = text.partition(":")
    try:
        values = [float(word) for word in rest.split(",")]
    except ValueError:
        values = []
    if len(values) != {"constant": 1, "uniform": 2}.get(kind):
        raise ConfigError(f"--one-way {text}: write constant:MS or uniform:LOW,HIGH, as in uniform:30,40")
    bounds = (values[0], values[-1])
    _check_range("--one-way", bounds)
    return bounds


def _options(e: Elections, size: int) -> dict[str, Any]:
    protocol = find_protocol(e.protocol)
    known = protocol.options_type.__struct_fields__
    if protocol.decides != "log":
        raise ConfigError(f"--protocol {e.protocol}: has no leader to elect; choose raft or multi-paxos")
    if "election_timeout_ms" in e.options:
        raise ConfigError("--set election_timeout_ms: give --election-timeout instead")
    low, high = e.election_timeout
    basic = {name: value for name, value in BASIC.items() if name in known}
    options = {**basic, "heartbeat_ms": low / 2, **e.options, "election_timeout_ms": (low, high)}
    complete: dict[str, Any] = msgspec.to_builtins(make_options(protocol, options, size))
    return complete
