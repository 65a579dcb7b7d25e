"""The verdict and control of every attack, the report, and the ``break`` command."""

import re
import subprocess
import sys
from functools import cache
from pathlib import Path
from typing import Any

import msgspec
import pytest

from consensus_bench.checking.attacks.attack import HOLDS, LIVENESS, SAFETY, UNDECIDED, Attack, AttackResult, Finding
from consensus_bench.checking.attacks.deposed import Deposed
from consensus_bench.checking.attacks.duel import Duel
from consensus_bench.checking.attacks.explored import Explored, same_schedule
from consensus_bench.checking.attacks.registry import ATTACKS, find_attack, run_attack, run_attacks
from consensus_bench.checking.attacks.simulated import Simulated, _combine
from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.harness.replay import replay
from consensus_bench.checking.harness.trace import Trace, read_trace
from consensus_bench.checking.report.attacks import headline, picture_of, table_rows, write_attack_report
from consensus_bench.cli import break_
from consensus_bench.contract import ConfigError, PropertyViolated
from consensus_bench.contract.registry import find_protocol, make_options

RESULTS = Path(__file__).parents[3] / "results" / "break"


@cache
def outcome_of(name: str) -> AttackResult:
    return run_attack(find_attack(name))


STEPS = {
    "dueling-proposers": 42,
    "promise-not-on-disk": 11,
    "acceptance-not-on-disk": 11,
    "own-value": 10,
    "any-reported-value": 13,
    "no-phase-1": 6,
    "no-ballot-check": 10,
    "old-promises": 11,
    "old-votes": 13,
    "ballots-collide": 10,
    "disjoint-quorums": 10,
    "flexible-quorums-disjoint": 6,
    "one-vote": 6,
    "promise-not-on-disk-multi-paxos": 12,
    "acceptance-not-on-disk-multi-paxos": 12,
    "quorums-disjoint-multi-paxos": 7,
    "new-leader-serves-early": 10,
    "retry-executed-twice-multi-paxos": 9,
    "retry-executed-twice-epaxos": 7,
    "new-leader-skips-phase-1": 7,
    "new-leader-own-value": 11,
    "new-leader-leaves-gaps": 13,
    "old-leader-served": 11,
    "raft-vote-not-on-disk": 7,
    "epochs-not-checked": 40,
    "raft-term-not-on-disk": 7,
    "raft-any-log": 8,
    "raft-old-leader-obeyed": 8,
    "raft-early-acknowledgement": 9,
    "raft-figure-8": 31,
    "raft-leaders-deposed": 31,
    "raft-retry-executed-twice": 9,
    "epaxos-pre-acceptance-not-on-disk": 7,
    "epaxos-fast-path-although-replies-differ": 6,
    "epaxos-executed-as-committed": 6,
    "epaxos-cycle-in-order-of-arrival": 11,
    "epaxos-cycle-cut-at-the-root": 17,
    "epaxos-single-ballot": 16,
    "epaxos-published-fast-quorum": 31,
}
"""The length of each counterexample. Other attacks have none."""
VIOLATED = {
    "dueling-proposers": "termination",
    "retry-executed-twice-multi-paxos": "exactly once",
    "epochs-not-checked": "epochs",
    "raft-vote-not-on-disk": "own invariants",
    "raft-term-not-on-disk": "own invariants",
    "raft-any-log": "own invariants",
    "raft-old-leader-obeyed": "own invariants",
    "raft-early-acknowledgement": "own invariants",
    "raft-leaders-deposed": "progress",
    "raft-retry-executed-twice": "exactly once",
    "epaxos-executed-as-committed": "execution order",
    "epaxos-cycle-in-order-of-arrival": "execution order",
    "epaxos-cycle-cut-at-the-root": "execution order",
    "retry-executed-twice-epaxos": "exactly once",
    "lease-clock-drift-raft": "linearizability",
    "lease-clock-drift-multi-paxos": "linearizability",
    "raft-stale-reads": "linearizability",
    "stale-reads-multi-paxos": "linearizability",
    "epaxos-endless-chain": "progress",
    "raft-equal-timeouts": "progress",
    "raft-prevote-without-checkquorum": "progress",
}
"""The property that each attack violates, unless it is agreement or there is none."""
EXPLORED = {name: attack.runner for name, attack in ATTACKS.items() if isinstance(attack.runner, Explored)}
SIMULATED = {name: attack.runner for name, attack in ATTACKS.items() if isinstance(attack.runner, Simulated)}


def tiers(names: Any, *fast: str) -> list[Any]:
    return [pytest.param(name, marks=() if name in fast else pytest.mark.slow) for name in names]


def stored(name: str) -> Trace:
    return read_trace(RESULTS / "traces" / f"{name}.json")


def assert_expected(name: str, found: Finding) -> None:
    verdict = ATTACKS[name].expected
    violated = "" if verdict == HOLDS else VIOLATED.get(name, "agreement")
    assert (found.verdict, found.violated, found.steps) == (verdict, violated, STEPS.get(name)), found.detail
    if name in STEPS:
        trace = found.trace
        assert trace is not None
        protocol = find_protocol(trace.protocol)
        execution = replay(trace, protocol, make_options(protocol, trace.options, trace.replicas))
        assert tuple(execution.steps) == trace.steps
        if violated != "epochs":  # the attack checks this property itself
            assert execution.violation == trace.violation, "the harness confirms the violation independently"


def deepest_controls() -> list[str]:
    """Return the attack with the longest counterexample for each combination of protocol, bounds and options.

    Its control searches the correct protocol to that depth, which includes the states of all shallower controls.
    """
    by_depth = sorted(EXPLORED.items(), key=lambda item: STEPS.get(item[0], float("inf")))
    return list({(runner.safe, runner.bounds, str(runner.settings)): name for name, runner in by_depth}.values())


@pytest.mark.xslow
@pytest.mark.parametrize("name", tiers(EXPLORED, "one-vote", "retry-executed-twice-multi-paxos"))
def test_a_model_checked_attack_has_its_verdict(name: str) -> None:
    assert_expected(name, EXPLORED[name].attack())


@pytest.mark.xslow
@pytest.mark.parametrize("name", tiers(deepest_controls(), "retry-executed-twice-multi-paxos"))
def test_the_correct_protocol_passes_the_same_search(name: str) -> None:
    attacked = Finding(verdict=ATTACKS[name].expected, steps=STEPS.get(name))
    assert EXPLORED[name].control(attacked).verdict == HOLDS


@pytest.mark.parametrize("name", [name for name in EXPLORED if name in STEPS])
def test_a_stored_counterexample_fails_only_on_the_broken_variant(name: str) -> None:
    runner, trace = EXPLORED[name], stored(name)
    broken = same_schedule(trace, runner.unsafe, runner.settings | runner.unsafe_settings)
    assert broken.violated == VIOLATED.get(name, "agreement")
    assert same_schedule(trace, runner.safe, runner.settings).verdict == HOLDS


@pytest.mark.parametrize("name", [name for name in ATTACKS if name not in EXPLORED | SIMULATED])
def test_a_scripted_attack_has_its_verdict_and_a_passing_control(name: str) -> None:
    assert_expected(name, outcome_of(name).found)
    assert outcome_of(name).control.verdict == HOLDS


@pytest.mark.xslow
@pytest.mark.parametrize("name", tiers(SIMULATED, "lying-fsync-raft"))
def test_a_simulated_attack_has_its_verdict_and_a_passing_control(name: str) -> None:
    runner = SIMULATED[name]
    if ATTACKS[name].expected == SAFETY:  # one seed establishes this verdict; the others need every seed
        runner = msgspec.structs.replace(runner, seeds=(1,))
    found = runner.attack()
    assert_expected(name, found)
    assert SIMULATED[name].control(found).verdict == HOLDS


@pytest.mark.slow
def test_parallel_attacks_give_the_same_results_in_order() -> None:
    names = ["raft-figure-8", "dueling-proposers"]
    results = run_attacks([ATTACKS[name] for name in names], jobs=2)
    assert [result.found for result in results] == [outcome_of(name).found for name in names]


def test_every_attack_is_documented() -> None:
    for attack in ATTACKS.values():
        assert attack.assumption and attack.guarantee and attack.change and attack.source
        assert attack.expected in (SAFETY, LIVENESS, HOLDS)
    assert {attack.expected for attack in ATTACKS.values()} == {SAFETY, LIVENESS, HOLDS}


def test_the_methods_named_in_attack_descriptions_exist() -> None:
    source = "".join(path.read_text() for path in (Path(__file__).parents[3] / "protocols").rglob("*.py"))
    for attack in ATTACKS.values():
        for method in re.findall(r"(?<!\w)_\w+|\bon_\w+|(?<=[a-z]\.)[a-z]\w+(?= )", attack.change):
            assert f" {method}(" in source, f"{attack.name}: there is no {method}"


@pytest.mark.slow
def test_the_report_has_a_diagram_and_a_replayable_trace(tmp_path: Path, golden: Any) -> None:
    broken, passed = outcome_of("no-phase-1"), Finding(verdict=HOLDS, detail="checked 10 states")
    harmless = AttackResult(attack=ATTACKS["flexible-quorums"], found=passed, control=passed, seconds=0)
    page = write_attack_report([broken, harmless], tmp_path)
    golden("break_report.md", page.with_name("report.md").read_text(encoding="utf-8"))
    html = page.read_text(encoding="utf-8")
    assert (html.count("<noscript><figure>"), html.count("<trace-player "), html.count("<script>")) == (1, 2, 1)
    assert sorted(path.name for path in (tmp_path / "figures").iterdir()) == ["no-phase-1.png", "no-phase-1.svg"]
    file = tmp_path / "traces" / "no-phase-1.json"
    assert str(Path.cwd()) not in file.read_text(encoding="utf-8")
    trace = read_trace(file)
    protocol = find_protocol(trace.protocol)
    execution = replay(trace, protocol, make_options(protocol, trace.options, trace.replicas))
    assert (tuple(execution.steps), execution.violation) == (trace.steps, trace.violation)


@pytest.mark.slow
def test_the_page_of_one_variant_has_its_verdict_without_a_summary(tmp_path: Path) -> None:
    passed = Finding(verdict=HOLDS, detail="checked 10 states")
    outcome = AttackResult(attack=ATTACKS["flexible-quorums"], found=passed, control=passed, seconds=0)
    page = write_attack_report([outcome], tmp_path).with_name("report.md").read_text(encoding="utf-8")
    assert re.findall(r"^## (.*)", page, re.MULTILINE) == ["flexible-quorums", "Notation"]
    assert page.count(headline([outcome])) == 1


def test_an_unexpected_verdict_or_a_failed_control_is_reported() -> None:
    outcome = outcome_of("no-phase-1")
    wrong = msgspec.structs.replace(outcome, attack=msgspec.structs.replace(outcome.attack, expected=HOLDS))
    assert outcome.as_expected and not wrong.as_expected
    assert [HOLDS in row[2] for row in table_rows([outcome, wrong])] == [False, True]
    failed_control = msgspec.structs.replace(outcome, control=outcome.found)
    assert not failed_control.as_expected
    assert headline([failed_control]) != headline([outcome])
    assert "no-phase-1" in headline([outcome, failed_control])


def test_a_control_fails_if_its_protocol_is_broken() -> None:
    outcome = outcome_of("no-phase-1")
    runner = outcome.attack.runner
    assert isinstance(runner, Explored)
    broken = msgspec.structs.replace(runner, safe=runner.unsafe)
    assert broken.control(outcome.found).verdict == SAFETY


@pytest.mark.slow
def test_insufficient_bounds_miss_the_violation() -> None:
    """With two ballots, the reported values cannot differ."""
    attack = find_attack("any-reported-value")
    assert isinstance(attack.runner, Explored)
    few = msgspec.structs.replace(attack.runner.bounds, ballots=2)
    found = msgspec.structs.replace(attack.runner, bounds=few).attack()
    assert found.verdict == HOLDS != attack.expected
    cut = msgspec.structs.replace(attack.runner, bounds=Bounds(states=1000)).attack()
    assert cut.verdict == UNDECIDED


def test_the_livelock_needs_two_proposers() -> None:
    duel = Duel()
    found = duel.attack()
    assert re.findall(r"\d+", found.detail) == ["25", "42"], "the first and last step of the cycle"
    picture = picture_of(found)
    assert picture is not None and picture.length <= 16
    sent = [e.fields["ballot"] for e in picture.messages if e.kind == "Prepare" and e.source != e.to]
    assert sent[::2] == [[1, 0], [2, 1], [3, 0], [4, 1]]
    assert duel.control(found).verdict == HOLDS


def test_a_safety_violation_ends_the_duel() -> None:
    found = Duel(spec="consensus_bench.checking.attacks.rules.basic_paxos:UnsafeHalves").attack()
    assert (found.verdict, found.violated) == (SAFETY, "agreement")


def test_leaders_are_deposed_only_without_pre_vote_and_check_quorum() -> None:
    found = find_attack("raft-leaders-deposed").runner.attack()
    assert re.findall(r"\d+", found.detail) == ["21", "31"], "the first and last step of the cycle"
    assert picture_of(found) is not None
    assert found.trace is not None
    fired = {step.replica for step in found.trace.steps if step.kind == "timer"}
    delivered = {step.message for step in found.trace.steps if step.kind == "deliver"}
    lost = {e.number for e in found.trace.messages if {e.source, e.to} != {0, 2}} - delivered
    assert fired == {0, 2}, "each vote resets the election timer of server 1"
    last = max(step.number for step in found.trace.steps if not step.own)
    assert {found.trace.messages[number - 1].step for number in lost} == {last}, "working links lose no message"
    assert Deposed().control(found).verdict == HOLDS


@pytest.mark.parametrize("name", [name for name, attack in ATTACKS.items() if attack.story])
def test_a_walkthrough_covers_every_step_of_its_diagram(name: str) -> None:
    picture = stored(name) if name in EXPLORED else picture_of(outcome_of(name).found)
    assert picture is not None
    ranges = re.findall(r"(?m)^(\d+)(?:-(\d+))?: ", "\n".join(ATTACKS[name].story))
    steps = [step for first, last in ranges for step in range(int(first), int(last or first) + 1)]
    assert steps == list(range(1, picture.length + 1))


@pytest.mark.parametrize(
    ("verdicts", "combined"),
    [
        ([HOLDS, HOLDS], HOLDS),
        ([LIVENESS, LIVENESS], LIVENESS),
        ([LIVENESS, HOLDS], UNDECIDED),
        ([HOLDS, SAFETY, LIVENESS], SAFETY),
        ([UNDECIDED, HOLDS], UNDECIDED),
    ],
)
def test_the_verdicts_of_several_seeds_are_combined(verdicts: list[Any], combined: str) -> None:
    assert _combine([Finding(verdict=verdict) for verdict in verdicts]).verdict == combined


# --- the command ------------------------------------------------------------------------------------------------------


def run_command(*arguments: str) -> None:
    break_.command.main(list(arguments), standalone_mode=False)


def test_the_command_prints_the_counterexample(
    capsys: pytest.CaptureFixture[str], golden: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    run_command("no-phase-1")
    golden("break_output.txt", capsys.readouterr().out)


def test_list_names_every_attack(capsys: pytest.CaptureFixture[str]) -> None:
    run_command("--list")
    lines = capsys.readouterr().out.splitlines()
    assert [line.split()[0] for line in lines] == list(ATTACKS)


@pytest.mark.slow
def test_all_prints_a_summary_table(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    def with_known_outcome(attack: Attack) -> AttackResult:
        return msgspec.structs.replace(outcome_of(attack.name), attack=attack)

    few: dict[str, Attack] = {name: ATTACKS[name] for name in ("no-phase-1", "one-vote")}
    monkeypatch.setattr("consensus_bench.api.broken_variants.pool_size", lambda *_: 1)
    monkeypatch.setattr("consensus_bench.api.broken_variants.ATTACKS", few)
    monkeypatch.setattr("consensus_bench.checking.attacks.registry.ATTACKS", few)
    monkeypatch.setattr("consensus_bench.checking.attacks.registry.run_attack", with_known_outcome)
    run_command("--all")
    table = capsys.readouterr().out.split("\n\n")[-1].splitlines()
    assert table[0].split() == ["assumption", "protocol", "verdict", "steps", "control"]
    assert len(table) == 3 and all(line.endswith("no violation found") for line in table[1:])
    few["one-vote"] = msgspec.structs.replace(few["one-vote"], expected=LIVENESS)
    with pytest.raises(PropertyViolated, match="one-vote"):
        run_command("--all")


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [(["no-phase-2"], "did you mean 'no-phase-1'"), (["xyzzy"], "--list"), ([], "--all"),
     (["one-vote", "--all"], "--all"), (["--list", "--out", "x"], "--out")],
)  # fmt: skip
def test_bad_input_is_rejected(arguments: list[str], cause: str) -> None:
    with pytest.raises(ConfigError, match=cause):
        run_command(*arguments)


def test_an_unusable_output_folder_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(ConfigError, match=r"--out: cannot create"):
        run_command("one-vote", "--out", str(tmp_path / "file" / "folder"))


@pytest.mark.slow
def test_an_unknown_attack_exits_with_status_2_and_one_line() -> None:
    done = subprocess.run(
        [sys.executable, "-c", "from consensus_bench.cli import main; main()", "break", "xyzzy"],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 2 and done.stderr.count("\n") == 1 and "xyzzy" in done.stderr


@pytest.mark.parametrize(
    "spec", ["consensus_bench.checking.attacks.rules.raft:Nothing", "no.such.module:Raft", ":Raft", "a b:C"]
)
def test_an_invalid_class_spec_is_rejected(spec: str) -> None:
    with pytest.raises(ConfigError, match=r"cannot be imported|no subclass"):
        find_protocol(spec)


def test_the_committed_report_is_current() -> None:
    """Run ``make break`` after adding an attack or changing a counterexample."""
    report = (RESULTS / "report.md").read_text(encoding="utf-8")
    table = report.split("| variant |")[1].split("\n\n")[0].splitlines()[2:]
    steps = {row[0]: row[4] for row in ([cell.strip() for cell in line.strip("|").split("|")] for line in table)}
    assert steps == {name: str(STEPS.get(name, "")) for name in ATTACKS}
