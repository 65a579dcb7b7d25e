"""Lists what can be played: the levels that the attacks declare, and free play on any protocol."""

from collections.abc import Mapping
from functools import cache, partial
from importlib.metadata import entry_points
from typing import Any, Final

import msgspec

from consensus_bench.checking.attacks import multi_paxos, paxos, raft
from consensus_bench.checking.attacks.attack import Attack
from consensus_bench.checking.attacks.duel import SETTINGS, Duel
from consensus_bench.checking.attacks.explored import NO_PRE_VOTE, Explored
from consensus_bench.checking.attacks.level import HintBounds, Level
from consensus_bench.checking.attacks.scheduled import Scheduled
from consensus_bench.checking.report.missing_rule import SHIPPED, shipped_base, supported_settings
from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.contract.registry import GROUP, find_protocol, make_options, refuse_hosted
from consensus_bench.report.formatting import display_name

FIRST_STAGE: Final = "one-vote"
OWN_STAGE: Final = "yours"
"""The name of the protocol that the command line supplies."""
_FREE_COMMANDS: Final = 9
_FREE_BOUNDS: Final = (HintBounds(), HintBounds(timeouts=1), HintBounds(timeouts=2), HintBounds(timeouts=3, crashes=1))


class Stage(msgspec.Struct, frozen=True, kw_only=True):
    """A level or free play, with the protocol ``spec`` and its options."""

    name: str
    level: Level
    spec: str
    settings: dict[str, Any]
    family: str
    """The shipped protocol that this is, or breaks. It is "yours" for a protocol from the command line."""
    replicas: int = 3
    is_duel: bool = False

    @property
    def is_free(self) -> bool:
        """Whether this is free play."""
        return self.level.number == 0

    def intact(self) -> Stage | None:
        """Return this stage on the nearest shipped class that its protocol extends, or None if it extends none."""
        spec = shipped_base(self.spec)
        if spec is None:
            return None
        return msgspec.structs.replace(self, spec=spec, settings=supported_settings(spec, self.settings))


@cache
def shipped_stages() -> Mapping[str, Stage]:
    """Return the stages by name, in the order of play. Only these can be named in a file or a request."""
    levels = [_level(each, each.level) for each in (*paxos.ATTACKS, *multi_paxos.ATTACKS, *raft.ATTACKS) if each.level]
    levels.sort(key=lambda stage: stage.level.number)
    names = sorted(point.name for point in entry_points(group=GROUP) if point.module.startswith(SHIPPED))
    others = [_free_play(name, name) for name in names if name != paxos.PAXOS]
    return {stage.name: stage for stage in (*levels, _intact_paxos(), *others)}


def stage_of(name: str) -> Stage:
    """Return a level, or free play on any protocol. This may import ``name``, so it must come from the user."""
    stages = shipped_stages()
    if name in stages:
        return stages[name]
    refuse_hosted(name, "the game")
    if ":" not in name and name not in entry_points(group=GROUP).names:
        raise ConfigError(f"level or protocol '{name}' is unknown{did_you_mean(name, [*stages, 'FILE.py:CLASS'])}")
    stage = _free_play(OWN_STAGE, name)
    make_options(find_protocol(name), stage.settings, stage.replicas)
    return stage


def _level(attack: Attack, level: Level) -> Stage:
    runner = attack.runner
    stage = partial(Stage, name=attack.name, level=level, family=attack.protocol)
    if isinstance(runner, Duel):
        return stage(spec=runner.spec, settings=SETTINGS, is_duel=True)
    assert isinstance(runner, Explored | Scheduled), f"{attack.name} cannot be played"
    return stage(spec=runner.unsafe, settings=runner.settings | runner.unsafe_settings)


def _intact_paxos() -> Stage:
    level = Level(
        title="Intact Paxos",
        goal="Try to make two replicas commit different values.",
        situation="This Paxos has all its rules, so you cannot succeed.",
        idea="Get x=1 chosen, then let another replica propose, and see what its promises make it do.",
        commands=_FREE_COMMANDS,
        hint_bounds=(HintBounds(rounds=1), HintBounds(crashes=1, rounds=1)),
        lost=paxos.UNHELPFUL,
    )
    return Stage(name=paxos.PAXOS, level=level, spec=paxos.PAXOS, settings={}, family=paxos.PAXOS)


def _free_play(name: str, spec: str) -> Stage:
    level = Level(
        title=display_name(spec.rpartition(":")[2]),
        goal="Try to make any check fail.",
        situation="This is your own protocol." if name == OWN_STAGE else "No rule is missing, so none should.",
        commands=_FREE_COMMANDS,
        hint_bounds=_FREE_BOUNDS,
    )
    return Stage(name=name, level=level, spec=spec, settings=supported_settings(spec, NO_PRE_VOTE), family=name)
