"""A file keeps the options that its release gave a preset, however it names the preset."""

import json

import msgspec
import pytest
import tomli_w
from checking_helpers import raft_trace
from released import HERE

import consensus_bench
from consensus_bench.api.scenarios import read_scenario
from consensus_bench.checking.harness.replay import rerun
from consensus_bench.checking.harness.trace import read_trace, write_trace
from consensus_bench.contract.registry import display_name, find_protocol, make_options, split_entry
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.experiments.throughput.plan import Search
from consensus_bench.folder.saved_settings import differences
from consensus_bench.scenario.election_setup import prepare as prepare_elections
from consensus_bench.scenario.elections import Elections
from consensus_bench.scenario.failover import Failover
from consensus_bench.scenario.option_defaults import default_values
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.scenario_file import scenario_toml
from consensus_bench.scenario.throughput import Throughput

OURS = HERE / "derived_presets.py"
SINCE_4 = ("follower_reads", "one_read_batch", "broadcast_commit", "whole_ticks")
SINCE_6 = ("timeout_per_term", "sync_blocks_leader", "sync_blocks_follower")
CLASSES = [
    "raft-etcd",
    "consensus_bench.protocols.raft.etcd:RaftEtcd",
    *(f"{OURS}:{name}" for name in ("Unnamed", "InheritsName", "Named", "BorrowsOptions")),
]
ENTRIES = [*CLASSES, "e=raft-etcd", "raft-etcd+groups", "many=raft-etcd+groups", f"{OURS}:Named+groups"]
SITES = ["us-east-1", "us-west-2", "eu-west-1"]
KINDS = {
    "compare": {},
    "failover": {"kind": "failover"},
    "throughput": {"kind": "throughput"},
    "study": {"vary": {"clients": [1]}},
    "study of failover": {"kind": "failover", "vary": {"rate": [10]}},
    "study of throughput": {"kind": "throughput", "vary": {"size": [16]}},
    "soak": {"name": "soak-7", "nemesis": {"kinds": ["crash"]}, "load_rates": [], "conflict_levels": []},
}


def short(spec):
    return spec.replace(str(OURS), "")


def label_of(entry):
    label, spec = split_entry(entry)
    return label or display_name(spec)


def recorded_by_release(entry, version):
    """The defaults that the release of a format ``version`` saved for ``entry``."""
    lacking = {3: SINCE_4 + SINCE_6, 5: SINCE_6, 6: ()}[version]
    defaults = default_values(find_protocol(split_entry(entry)[1]))
    return {name: value for name, value in defaults.items() if name not in lacking}


def written(folder, entry, version, *, saved=False, **keys):
    data = {"version": version, "sites": SITES, "seeds": 1, "protocols": [entry], **keys}
    if saved:
        data["defaults"] = {label_of(entry): recorded_by_release(entry, version)}
    path = folder / "file.toml"
    path.write_text(tomli_w.dumps(data))
    return path


def options_in(path, **overrides):
    """The options with which the command of the file's kind runs its only protocol."""
    source = read_scenario(path)
    if source.kind == "study":
        [run] = prepare_study(source.data).runs.values()
        if isinstance(run.subject, Search):
            return run.subject.entry.all_options(3)
        settings = run.subject.settings
        return make_options(find_protocol(settings.protocol), settings.options, 3)
    kind = {"compare": Scenario, "failover": Failover, "throughput": Throughput}[source.kind]
    [entry] = prepare(source.settings(kind, overrides)).entries
    return entry.all_options(3)


def enabled(options):
    values = options if isinstance(options, dict) else msgspec.structs.asdict(options)
    return tuple(name for name in SINCE_4 + SINCE_6 if values[name])


@pytest.mark.parametrize("saved", [False, True], ids=["handwritten", "saved"])
@pytest.mark.parametrize("entry", ENTRIES, ids=short)
def test_a_scenario_has_the_options_of_its_version(tmp_path, entry, saved):
    for version, expected in ((3, ()), (5, SINCE_4), (6, SINCE_4 + SINCE_6)):
        assert enabled(options_in(written(tmp_path, entry, version, saved=saved))) == expected


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(
    ("entry", "saved"), [("raft-etcd+groups", True), (f"{OURS}:Named", False)], ids=["saved", "own"]
)
def test_every_kind_of_file_keeps_them(tmp_path, kind, entry, saved):
    assert enabled(options_in(written(tmp_path, entry, 5, saved=saved, **KINDS[kind]))) == SINCE_4


@pytest.mark.parametrize("entry", CLASSES, ids=short)
def test_elections_keep_them(tmp_path, entry):
    def options(version, **keys):
        path = tmp_path / "elections.toml"
        path.write_text(tomli_w.dumps({"version": version, "kind": "elections", "protocols": [entry], **keys}))
        source = read_scenario(path)
        if "vary" in keys:
            return next(iter(prepare_study(source.data).runs.values())).subject.trial.options
        return prepare_elections(source.settings(Elections, {})).trial.options

    assert enabled(options(5)) == enabled(options(5, vary={"servers": [3]})) == SINCE_4
    assert enabled(options(5, options={"*": {"timeout_per_term": True}})) == (*SINCE_4, "timeout_per_term")
    assert enabled(options(6)) == SINCE_4 + SINCE_6


@pytest.mark.parametrize("version", [1, 5])
@pytest.mark.parametrize("spec", CLASSES, ids=short)
def test_a_trace_keeps_them(tmp_path, spec, version):
    write_trace(path := tmp_path / "trace.json", raft_trace())
    options = recorded_by_release(spec, 5) if version > 1 else {}
    path.write_text(
        json.dumps(json.loads(path.read_text()) | {"version": version, "protocol": spec, "options": options})
    )
    replayed = rerun(read_trace(path), find_protocol(spec)).trace
    assert enabled(replayed.options) == (SINCE_4 if version > 1 else ())


def test_a_label_does_not_make_a_preset(tmp_path):
    assert enabled(options_in(written(tmp_path, "raft-etcd=raft", 5))) == ()
    assert not options_in(written(tmp_path, "raft-etcd=multi-paxos", 5)).follower_reads


def test_a_subclass_keeps_its_own_default(tmp_path):
    assert enabled(options_in(written(tmp_path, f"{OURS}:LeaderReads", 5))) == SINCE_4[1:]


def test_a_preset_that_a_flag_adds_has_the_defaults_of_the_version(tmp_path):
    assert enabled(options_in(written(tmp_path, "raft", 5, saved=True), protocols=["raft-etcd+groups"])) == SINCE_4


def test_a_given_option_overrides_the_former_default(tmp_path):
    path = written(tmp_path, "raft-etcd+groups", 5, options={"*": {"sync_blocks_leader": True}})
    assert enabled(options_in(path)) == (*SINCE_4, "sync_blocks_leader")


@pytest.mark.parametrize("entry", ["atlas", f"{OURS}:OurAtlas"], ids=short)
def test_atlas_still_ignores_a_shared_read_mode_that_it_lacks(tmp_path, entry):
    path = written(tmp_path, entry, 5, protocols=["raft", entry], options={"*": {"reads": "lease"}})
    entries = prepare(read_scenario(path).settings(Scenario, {})).entries
    assert [each.all_options(3).reads for each in entries] == ["lease", "log"]


def test_the_former_options_survive_saving_again(tmp_path):
    source = read_scenario(written(tmp_path, f"{OURS}:Named+groups", 5, vary={"clients": [1]}))
    (tmp_path / "again.toml").write_text(scenario_toml(source.data))
    assert "preset:" not in (tmp_path / "again.toml").read_text()
    assert enabled(options_in(tmp_path / "again.toml")) == SINCE_4


@pytest.mark.parametrize("kind", ["compare", "failover", "throughput", "study", "elections"])
@pytest.mark.parametrize("entry", ["raft-etcd", "many=raft-etcd+groups", "gone.py:Unnamed"])
def test_diff_names_them_without_importing_the_class(tmp_path, kind, entry):
    label = entry if kind == "elections" else split_entry(entry)[0] or entry.rpartition(":")[2]
    for version in (5, 6):
        options = recorded_by_release("raft-etcd", version)
        scenario = {"protocols": [entry], "route": "nearest"}
        manifest = {"format": 1, "kind": kind, "code": {"version": f"0.{version}.0"}, "scenario": scenario}
        (folder := tmp_path / str(version)).mkdir()
        if kind == "elections":
            label = "raft-etcd" if "=" in entry else entry
            manifest["scenario"] = {"protocol": label, "options": options}
        elif kind == "study":
            (folder / "scenario.toml").write_text(tomli_w.dumps({"defaults": {label: options}}))
        else:
            manifest["options"] = {label: options}
        (folder / "manifest.json").write_text(json.dumps(manifest))
    expected = {f"options.{label}.{name}": (False, True) for name in SINCE_6}
    assert differences(tmp_path / "5", tmp_path / "6") == expected


@pytest.mark.slow
def test_a_rerun_has_the_former_results_under_a_stalled_disk(tmp_path):
    keys = {"clients": 4, "duration": 2, "warmup": 0.5, "no_sweeps": True, "faults": ["stalling-disk:leader@1+0.5"]}
    entry = f"{OURS}:Named+groups"
    former = {"options": {"*": dict.fromkeys(SINCE_6, False)}}
    runs = {
        name: consensus_bench.compare(written(tmp_path, entry, version, **keys, **more), out=tmp_path / name, jobs=1)
        for name, version, more in (("old", 5, {}), ("stated", 6, former), ("new", 6, {}))
    }
    assert runs["old"].summary.equals(runs["stated"].summary)
    old_ms, new_ms = (runs[name].summary["mean_ms"].iloc[-1] for name in ("old", "new"))  # of all seeds and sites
    assert old_ms < new_ms, "a blocked server delays more requests"
    assert set(differences(tmp_path / "old", tmp_path / "new")) == {f"options.ours+groups.{name}" for name in SINCE_6}


@pytest.mark.parametrize("version", [3, 5, 7, 8])
@pytest.mark.parametrize("entry", ["raft-etcd", "raft-hashicorp", "h=raft-hashicorp+groups"])
def test_planned_leader_changes_are_lossless_before_version_8(tmp_path, entry, version):
    options = options_in(written(tmp_path, entry, version))
    assert options.election_on_removal == (version == 8)
    assert options.transfer_drops_writes == (version == 8 and entry == "raft-etcd")


@pytest.mark.parametrize("kind", ["compare", "failover", "study"])
@pytest.mark.parametrize("reads", ["lease", "best", "log"])
@pytest.mark.parametrize(("version", "lease_ms"), [(7, 1000), (8, 600)])
def test_the_lease_follows_the_election_timeout_from_version_8(tmp_path, kind, reads, version, lease_ms):
    given = {"*": {"reads": reads, "election_timeout_ms": [600, 900]}}
    path = written(tmp_path, "multi-paxos", version, options=given, **KINDS[kind])
    assert options_in(path).lease_duration_ns() == lease_ms * 1_000_000


@pytest.mark.parametrize("saved", [False, True], ids=["handwritten", "saved"])
@pytest.mark.parametrize(
    ("entry", "option"),
    [
        *((entry, "respond_on_quorum") for entry in ("raft", "multi-paxos", "e=epaxos", "multi-paxos+groups")),
        ("consensus_bench.checking.attacks.rules.raft:UnsafeAnyLog", "respond_on_quorum"),
        *((entry, "forward_after_sync") for entry in ("raft-etcd", f"{OURS}:BorrowsOptions", f"{OURS}:Named+groups")),
    ],
    ids=short,
)
def test_the_rules_for_pending_writes_change_with_version_10(tmp_path, entry, option, saved):
    recorded = {name: value for name, value in recorded_by_release(entry, 6).items() if name != option}
    keys = {"defaults": {label_of(entry): recorded}} if saved else {}
    for version in (3, 7, 8, 9):
        assert not getattr(options_in(written(tmp_path, entry, version, **keys)), option)
    assert getattr(options_in(written(tmp_path, entry, 10)), option)


@pytest.mark.parametrize("saved", [False, True], ids=["handwritten", "saved"])
@pytest.mark.parametrize("entry", ["raft-etcd", f"{OURS}:BorrowsOptions", f"{OURS}:Named+groups"], ids=short)
def test_the_reads_of_etcd_wait_for_the_disk_since_version_11(tmp_path, entry, saved):
    keys = {"defaults": {label_of(entry): {"forward_after_sync": True}}} if saved else {}
    for version in (3, 5, 7, 9, 10):
        assert not options_in(written(tmp_path, entry, version, **keys)).sync_in_loop
    assert options_in(written(tmp_path, entry, 11)).sync_in_loop


@pytest.mark.parametrize("kind", KINDS)
def test_every_kind_of_file_keeps_the_wait_of_responses(tmp_path, kind):
    assert not options_in(written(tmp_path, "raft", 9, **KINDS[kind])).respond_on_quorum


@pytest.mark.parametrize("spec", ["raft", "consensus_bench.checking.attacks.rules.raft:UnsafeAnyLog"])
@pytest.mark.parametrize("recorded", [{}, {"respond_on_quorum": True}])
def test_a_trace_responds_on_a_quorum_only_if_it_records_that(spec, recorded):
    trace = msgspec.structs.replace(raft_trace(), protocol=spec, options=recorded)
    assert rerun(trace, find_protocol(spec)).trace.options["respond_on_quorum"] == bool(recorded)


def test_a_study_of_read_modes_keeps_the_former_lease(tmp_path):
    assert options_in(written(tmp_path, "multi-paxos", 7, vary={"multi-paxos.reads": ["lease"]})).lease_ms == 1000


@pytest.mark.parametrize("entry", ["raft-hashicorp", "h=raft-hashicorp+groups"])
@pytest.mark.parametrize(
    ("release", "given", "reads"), [("0.15.0", "best", "lease"), ("0.15.0", "log", "log"), ("0.16.0", "best", "index")]
)
def test_a_saved_study_keeps_hashicorps_best_reads(tmp_path, entry, release, given, reads):
    path = written(tmp_path, entry, 14, options={"*": {"reads": given}}, **KINDS["study"])
    (tmp_path / "manifest.json").write_text(json.dumps({"code": {"version": release}}))
    assert options_in(path.rename(tmp_path / "scenario.toml")).reads == reads
