"""The nemesis, named after Jepsen's: generates a random fault schedule from a seed.

The schedule is a plain list of ``Fault`` values, so a failing run can be replayed and minimized.

The enabled kinds, their weights and the fault rate vary per run, because runs that omit some kinds find more bugs than
a uniform mix (Groce et al., "Swarm Testing", ISSTA 2012).
"""

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, Final

import msgspec

from consensus_bench.contract import ConfigError, did_you_mean, readable_error
from consensus_bench.simulation.faults.kinds import KINDS, SEVERITY, Fault, InstantaneousFault, LinkFault, RandomInputs
from consensus_bench.simulation.faults.parsing import parse_fault
from consensus_bench.simulation.faults.times import parse_ns, time_text
from consensus_bench.simulation.randomness import plain_stream

SAFE: Final[tuple[str, ...]] = (
    "crash", "torn-crash", "pause", "partition", "flapping", "swizzle", "slow-link", "dropping-link",
    "duplicating-link", "reordering-link", "slow-cpu", "stalling-disk", "slow-fsync", "failing-fsync", "clock-skew",
    "clock-drift",
)  # fmt: skip
"""The default fault kinds. They stay within the crash-recovery model and leave every disk readable.

Do not extend or reorder this list: that would change the schedule of every seed.
"""


class Nemesis(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """Parameters of a random fault schedule. ``kinds`` defaults to ``SAFE``.

    All faults begin and end between ``start`` and ``stop`` (default: the end of the load). ``gap`` is the mean time
    between the starts of consecutive faults; ``duration`` is the range of their lengths. With ``swarm``, each run uses
    a random subset of the kinds and scales ``gap`` by a factor between 0.5 and 2. ``stopped_at_most`` limits the
    number of replicas that are stopped at once; -1 means a minority of the voters that leaves a full voter running.
    """

    kinds: tuple[str, ...] = ()
    start: str = "1 s"
    stop: str = ""
    gap: str = "1 s"
    duration: tuple[str, str] = ("200 ms", "4 s")
    swarm: bool = True
    stopped_at_most: int = -1

    def validate(self, replicas: int, duration_s: float) -> None:
        """Raise ``ConfigError`` if a parameter is invalid."""
        for kind in self.kinds:
            if kind not in KINDS:
                raise ConfigError(f"nemesis.kinds: '{kind}' is unknown{did_you_mean(kind, KINDS)}")
        start, stop = self._span_ns(duration_s)
        if not 0 <= start < stop <= round(duration_s * 1e9):
            raise ConfigError(
                f"nemesis.start = {self.start}, stop = {self.stop or 'the end'}: "
                f"needs 0 <= start < stop <= {duration_s:g} s, the end of the run"
            )
        if parse_ns(self.gap, "nemesis.gap") < 1_000_000:
            raise ConfigError(f"nemesis.gap = {self.gap}: must be at least 1 ms")
        low, high = (parse_ns(text, "nemesis.duration") for text in self.duration)
        if not 0 < low <= high:
            raise ConfigError(f"nemesis.duration = {','.join(self.duration)}: needs 0 < low <= high")
        if not -1 <= self.stopped_at_most <= replicas:
            raise ConfigError(
                f"nemesis.stopped_at_most = {self.stopped_at_most}: must be -1 (a minority) or 0 to {replicas}"
            )

    def _span_ns(self, duration_s: float) -> tuple[int, int]:
        stop = parse_ns(self.stop, "nemesis.stop") if self.stop else round(duration_s * 1e9)
        return parse_ns(self.start, "nemesis.start"), stop

    def draw(
        self, seed: int, sites: Sequence[str], duration_s: float, tolerated: int | None = None
    ) -> tuple[Fault, ...]:
        """Return the faults for ``seed``, ordered by start time.

        ``tolerated`` is the number of stopped replicas that the cluster survives, by default a minority of ``sites``.
        """
        self.validate(len(sites), duration_s)
        draw = plain_stream(seed, "nemesis")
        start, stop = self._span_ns(duration_s)
        weights = self._weights(draw)
        gap_ns = parse_ns(self.gap) * (2 ** draw.uniform(-1, 1) if self.swarm else 1)
        max_stopped = self.stopped_at_most
        if max_stopped < 0:
            max_stopped = (len(sites) - 1) // 2 if tolerated is None else tolerated
        stops: list[tuple[int, int, str]] = []  # (start, end, target) of the faults that stop a process
        faults: list[Fault] = []
        now = start
        while True:
            now += round(draw.expovariate(1) * gap_ns) + 1
            low, high = (parse_ns(text) for text in self.duration)
            end = now + round(low * (high / low) ** draw.random())
            if end >= stop:
                return tuple(faults)
            kind = draw.choices(list(weights), list(weights.values()))[0]
            target = _target(kind, sites, draw)
            if KINDS[kind].stops:
                stopped = [other for began, ended, other in stops if began <= end and now <= ended]
                if len(stopped) >= max_stopped or target in stopped:
                    continue
                stops.append((now, end, target))
            inputs = RandomInputs(draw, round(10 ** draw.uniform(0, 3)), sites)
            severity = SEVERITY[KINDS[kind]](inputs) if KINDS[kind] in SEVERITY else {}
            faults.append(parse_fault({"kind": kind, "target": target, **_times(kind, now, end), **severity}))

    def _weights(self, draw: Random) -> dict[str, float]:
        kinds = self.kinds or SAFE
        if not self.swarm:
            return dict.fromkeys(kinds, 1.0)
        weights = {kind: 0.0 if draw.random() < 0.4 else draw.random() ** 2 + 0.05 for kind in kinds}
        return {kind: weight for kind, weight in weights.items() if weight} or dict.fromkeys(kinds, 1.0)


def parse_nemesis(given: Any) -> Nemesis | None:
    """Convert a scenario's table to a ``Nemesis`` that lists its kinds.

    Raises ``ConfigError`` naming the invalid key.
    """
    if given is None:
        return None
    nemesis = given if isinstance(given, Nemesis) else _from_table(given)
    return msgspec.structs.replace(nemesis, kinds=nemesis.kinds or SAFE)


def with_nemesis_kinds(data: Mapping[str, Any]) -> dict[str, Any]:
    """Return the scenario ``data`` with the kinds of its nemesis listed, so that the table is never empty."""
    table = data.get("nemesis")
    if isinstance(table, Mapping) and table.get("kinds", []) in ([], ()):
        return {**data, "nemesis": {**table, "kinds": list(SAFE)}}
    return dict(data)


def _from_table(given: Any) -> Nemesis:
    if not isinstance(given, Mapping):
        raise ConfigError("nemesis: must be a table, as in [nemesis] with kinds = [...]")
    known = Nemesis.__struct_fields__
    table = dict(given)
    for key in table:
        if key not in known:
            raise ConfigError(f"key 'nemesis.{key}' is unknown{did_you_mean(key, known)}")
    for key in ("start", "stop", "gap"):
        if isinstance(table.get(key), (int, float, str)) and table[key] != "":
            table[key] = time_text(parse_ns(str(table[key]), f"nemesis.{key}"))
    for key in ("duration", "kinds"):
        if isinstance(table.get(key), str):
            table[key] = [part.strip() for part in table[key].split(",")]
    if isinstance(table.get("duration"), (list, tuple)):
        table["duration"] = [time_text(parse_ns(str(part), "nemesis.duration")) for part in table["duration"]]
    try:
        return msgspec.convert(table, Nemesis, strict=False)
    except msgspec.ValidationError as error:
        raise ConfigError(f"nemesis.{readable_error(error)}") from error


def _target(kind: str, sites: Sequence[str], draw: Random) -> str:
    site = draw.choice(sites)
    if not issubclass(KINDS[kind], LinkFault):
        return "leader" if draw.random() < 0.4 else site
    others = [other for other in sites if other != site]
    other = draw.choice(others)
    half = draw.sample(list(sites), len(sites) // 2)
    return (
        draw.choice(
            (
                f"{site}|{other}",  # a partial partition
                f"{site}>{other}",
                f"{site}|*",
                f"{site}>*",
                "leader|*",
                "leader|clients",
                "leader|replicas",
                f"{','.join(half)}|*",
                "any 1",
                "all",
            )
        )
        if kind != "swizzle"
        else f"any {draw.randint(1, len(sites) - 1)}"
    )


def _times(kind: str, start_ns: int, end_ns: int) -> dict[str, Any]:
    at = {"at": time_text(start_ns)}
    return at if issubclass(KINDS[kind], InstantaneousFault) else {**at, "duration": time_text(end_ns - start_ns)}
