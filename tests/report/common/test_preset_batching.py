"""A preset that batches by default is told from a user's own choice."""

from typing import Any

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.common.setup.presets import batching_alone, saturated_without


def test_batching_is_advised_only_for_the_preset_and_only_if_unset() -> None:
    settings = {"protocols": ["raft", "a=raft-etcd", "b=raft-etcd"], "options": {"b": {"batch_size": 1}}}
    [advice] = saturated_without(Manifest(settings=settings), ["raft", "a", "b"])
    assert "--set a.batch_size=100" in advice


def test_a_preset_that_batches_unasked_is_compared_only_with_protocols_that_batch() -> None:
    def alone(rivals: list[str], **options: Any) -> list[str]:
        manifest = Manifest.of({"scenario": {"protocols": ["raft-etcd", "raft"], "options": options}})
        return [*batching_alone(manifest, ["raft-etcd"], rivals)]

    assert alone(["raft-etcd", "raft"]) == ["raft-etcd"]
    assert alone(["raft-etcd"]) == []
    assert alone(["raft-etcd", "raft"], raft={"batch_size": 50}) == []
    assert alone(["raft-etcd", "raft"], **{"*": {"batch_size": 1}}) == []
