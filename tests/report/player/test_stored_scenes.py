"""Scenes that were stored in an earlier format."""

from consensus_bench.migrations.scenes import SCENES_FORMAT, migrate_scenes


def test_format_1_gets_the_roles_and_names_that_it_had_as_text():
    panel = {"lanes": ["Ohio", "Oregon (witness)"], "path": [{"text": "quorum: 12 ms"}, {"text": "3 ms"}]}
    migrated = migrate_scenes({"format": 1, "scenes": [{"panels": [panel]}]})
    [found] = migrated["scenes"][0]["panels"]
    assert (migrated["format"], found["roles"]) == (SCENES_FORMAT, {"1": ["Oregon", "witness"]})
    assert [leg.get("name") for leg in found["path"]] == ["quorum", None]
    assert "roles" not in panel


def test_a_later_format_is_left_for_the_reader_to_refuse():
    assert migrate_scenes({"format": SCENES_FORMAT + 1}) == {"format": SCENES_FORMAT + 1}
