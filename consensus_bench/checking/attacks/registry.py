"""Looks up and runs attacks: experiments that remove one assumption from a protocol to show what breaks."""

import time
from collections.abc import Callable, Sequence
from typing import Final

from consensus_bench.checking.attacks import epaxos, multi_paxos, paxos, raft, world
from consensus_bench.checking.attacks.attack import Attack, AttackResult
from consensus_bench.checking.attacks.scheduled import Scheduled
from consensus_bench.checking.harness.execution import Execution
from consensus_bench.checking.harness.trace import Trace, Violation
from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.lab.pool import in_order

ATTACKS: Final[dict[str, Attack]] = {
    attack.name: attack
    for attack in (*paxos.ATTACKS, *multi_paxos.ATTACKS, *raft.ATTACKS, *epaxos.ATTACKS, *world.ATTACKS)
}


def find_attack(name: str) -> Attack:
    """Return the attack called ``name``. Raises ``ConfigError`` if there is none."""
    if name not in ATTACKS:
        hint = did_you_mean(name, ATTACKS, "; see `consensus-bench break --list`")
        raise ConfigError(f"attack '{name}' is unknown{hint}")
    return ATTACKS[name]


def run_extra_check(trace: Trace, execution: Execution) -> Violation | None:
    """Apply the additional check, if any, of the attack that produced ``trace``."""
    for attack in ATTACKS.values():
        if isinstance(attack.runner, Scheduled) and trace.protocol == attack.runner.unsafe:
            return attack.runner.extra_check(execution)
    return None


def run_attack(attack: Attack) -> AttackResult:
    """Run the attack, and then its control: the same check with the assumption in place."""
    start = time.process_time()
    found = attack.runner.attack()
    control = attack.runner.control(found)
    return AttackResult(attack=attack, found=found, control=control, seconds=time.process_time() - start)


def run_attacks(
    attacks: Sequence[Attack], done: Callable[[AttackResult], None] = lambda _outcome: None, jobs: int = 1
) -> list[AttackResult]:
    """Run ``attacks`` on ``jobs`` processes, and call ``done`` with each result in order."""
    outcomes = []
    for outcome in map(run_attack, attacks) if jobs == 1 else in_order(run_attack, zip(attacks), jobs):
        done(outcome)
        outcomes.append(outcome)
    return outcomes
