"""Commands with several keys in a soak: by default, and with ``--keys-per-command``."""

import epaxos_mutants as mutants
import first_key_protocols as first_key
import pytest
from msgspec.structs import replace

from consensus_bench.checking.soak.campaign import Soak, check, run_soak
from consensus_bench.checking.soak.gaps import not_checked
from consensus_bench.checking.soak.liveness_scenarios import draw_liveness
from consensus_bench.checking.soak.run import Verdict, run_scenario
from consensus_bench.checking.soak.scenarios import Fixed, draw
from consensus_bench.checking.soak.schedules import schedules
from consensus_bench.contract import ConfigError
from consensus_bench.scenario.resolve import prepare
from consensus_bench.simulation.workload import Workload

FOUR = Fixed(keys_per_command=4)


def contended(protocol):
    workload = Workload(keys="uniform", records=5, keys_per_command=2, rate=100, reads=0.3)
    return replace(draw(protocol, 1, Fixed(3)), workload=workload, faults=(), options={}, duration=1.0, state_size=0)


@pytest.mark.slow
def test_every_seed_has_two_to_four_keys_and_keeps_its_sites_and_faults():
    counts = set()
    for seed in range(1, 13):
        one, several = draw("epaxos", seed, Fixed(keys_per_command=1)), draw("epaxos", seed, FOUR)
        assert (one.workload.key_count, one.sites, one.faults) == (1, several.sites, several.faults)
        counts.add(several.workload.key_count)
        for scenario in filter(None, [several, draw_liveness("epaxos", seed, FOUR)]):
            prepare(scenario)  # refuses quorum reads
    assert counts == {2, 3, 4}


def test_schedules_and_the_repeating_command_get_the_keys():
    assert next(schedules(draw("mencius", 1, FOUR), FOUR)).keys_per_command == 4
    assert "--keys-per-command 4" in Soak(protocol="mencius", keys_per_command=4).command(7)


@pytest.mark.slow
def test_a_share_of_the_default_seeds_has_several_keys_read_and_written():
    workloads = [draw("mencius", seed).workload for seed in range(1, 41)]
    assert 5 <= sum(each.key_count > 1 for each in workloads) <= 15
    assert {each.has_read_keys for each in workloads if each.key_count > 1} == {True, False}


@pytest.mark.parametrize(("protocol", "keys", "reason"), [
    ("mencius", None, None), ("mencius", 1, "flags"), (f"{first_key.__file__}:SortsBatches", None, "knows_all_keys"),
    (f"{first_key.__file__}:FirstKeySwiftRaft", None, "knows_all_keys"),
    (f"{first_key.__file__}:SortsBatches", 2, None),
], ids=["shipped", "one key", "own", "early responses", "asked"])  # fmt: skip
def test_the_summary_says_if_a_protocol_is_exempt(protocol, keys, reason):
    fixed = Fixed(keys_per_command=keys)
    assert (draw(protocol, 5, fixed).workload.key_count > 1) == (reason is None)
    gaps = not_checked(protocol, fixed, [Verdict(seed=5)])
    reasons = [why for why, names in gaps.items() if "several keys" in names]
    assert [reason in why for why in reasons] == ([True] if reason else [])


@pytest.mark.parametrize(("keys", "options"), [(0, {}), (17, {}), (2, {"reads": "quorum"})])
def test_bad_input_is_refused(keys, options):
    with pytest.raises(ConfigError, match="--keys-per-command"):
        check(Soak(protocol="epaxos", keys_per_command=keys, options=options))


@pytest.mark.slow
@pytest.mark.parametrize(("protocol", "cause"), [
    ("atlas", ""), ("mencius", ""), (f"{first_key.__file__}:FirstKeyAtlas", "command.keys"),
    (f"{first_key.__file__}:FirstKeyMencius", "command.keys"), (f"{first_key.__file__}:DropsKeys", "command.more_keys"),
], ids=lambda value: value.rpartition(":")[2])  # fmt: skip
def test_a_simulation_names_the_cause(protocol, cause):
    verdict = run_scenario(contended(protocol))
    assert bool(verdict.property) == bool(cause) and cause in verdict.detail


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("name", ["ConflictsOnFirstKeyOnly", "IgnoresReadKeys", "TakesWrittenKeysForRead"])
def test_the_default_soak_catches_the_mutant(name, tmp_path):
    soak = Soak(protocol=f"{mutants.__file__}:{name}", runs=5, shrink=0, fail_fast=True)
    assert "command.keys" in run_soak(soak, tmp_path / "soak", jobs=1).failures[0].detail
