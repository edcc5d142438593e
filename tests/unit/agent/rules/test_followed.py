"""An agent follows a renamed resource, and not that of a removed IP, without new settings."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from eip_agent.config import Settings
from eip_agent.ipc import followed_file, verdict_files
from eip_agent.pacemaker.manager import _has_stopped_here
from eip_agent.rules import followed
from eip_agent.rules.recovery import Recovery, update_recoveries

from tests.unit.agent.harness import Node


def start_with_two_resources() -> Node:
    node = Node(resources=("eip", "eip2"), fallback="on").run(10)
    assert "follows eip2" in node.report.fallback_error
    return node


def test_removed_resource_is_ignored_until_it_has_an_ip_again() -> None:
    node = start_with_two_resources()
    node.set_arbiter_state(removed_resources={"eip2": "203.0.113.20"})
    report = node.run(10).report
    assert (list(report.resources), report.fallback_error) == (["eip"], "")
    node.set_arbiter_state(removed_resources={})
    assert list(node.run(10).report.resources) == ["eip", "eip2"]


def test_resource_that_is_followed_again_gets_a_prediction_without_a_timer() -> None:
    node = start_with_two_resources()
    services = node.snapshot.cluster.services
    node.set_arbiter_state(removed_resources={"eip2": "203.0.113.20"})
    node.set_cluster(services={"eip": services["eip"]})
    assert list(node.run(20).snapshot.prediction.could_run) == ["eip"]
    node.set_arbiter_state(removed_resources={})
    node.cluster = replace(node.cluster, services=services)  # The revision stays the same.
    assert node.run(20).report.resources["eip2"].could_run


def test_poll_tolerates_a_resource_that_the_previous_poll_lacked() -> None:
    cluster = start_with_two_resources().snapshot.cluster
    assert _has_stopped_here(replace(cluster, services={}), cluster)


def test_recovery_of_a_removed_resource_is_forgotten() -> None:
    cluster = start_with_two_resources().snapshot.cluster
    without = replace(cluster, services={"eip": cluster.services["eip"]})
    assert update_recoveries({("eip2", "app"): Recovery()}, cluster, without, 0, 0) == {}


def test_last_configured_resource_is_never_ignored() -> None:
    node = Node().run(10)
    node.set_arbiter_state(removed_resources={"eip": "203.0.113.20"})
    assert list(node.run(10).report.resources) == ["eip"]


def test_saved_names_apply_only_to_the_same_cluster_and_stack(tmp_path: Path) -> None:
    settings = Settings("web", table="state", resources=("eip", "eip2"), state_dir=str(tmp_path))
    followed_file.save(settings, followed.Edits())
    assert list(tmp_path.iterdir()) == []
    followed_file.save(settings, followed.Edits(("eip2",)))
    assert followed_file.apply_saved(settings).resources == ("eip",)
    for other in (replace(settings, cluster_id="db"), replace(settings, table="other")):
        assert followed_file.apply_saved(other) == other
    followed_file.save(settings, followed.Edits())
    assert followed_file.apply_saved(settings) == settings


def test_no_start_waits_for_a_removed_ip(tmp_path: Path) -> None:
    verdict_files.write(str(tmp_path), dict.fromkeys(("eip", "eip2"), "wait 1\n"))
    verdict_files.write(str(tmp_path), {"eip": "wait 1\n"})
    assert [path.name for path in tmp_path.iterdir()] == ["wait-eip"]


def rename(node: Node, old: str, new: str, **renamed: str) -> None:
    address = replace(node.arbiter_state.addresses[old], resource=new)
    node.set_arbiter_state(addresses={new: address}, renamed_resources=renamed)


def test_renamed_resource_is_followed_through_several_changes_and_back() -> None:
    node = Node().run(10)
    for old, new, renamed in (
        ("eip", "typo", {"eip": "typo"}),
        ("typo", "right", {"eip": "right", "typo": "right"}),
        ("right", "eip", {"typo": "eip", "right": "eip"}),
    ):
        rename(node, old, new, **renamed)
        assert list(node.run(10).report.resources) == [new]


def test_new_name_outlasts_an_emptied_table_and_a_restart(tmp_path: Path) -> None:
    node = Node().run(10)
    rename(node, "eip", "public-ip", eip="public-ip")
    node.run(10).set_arbiter_state(renamed_resources={}, table_id="another")
    assert list(node.run(10).report.resources) == ["public-ip"]
    settings = Settings("web", table="state", state_dir=str(tmp_path))
    followed_file.save(settings, node.snapshot.edits)
    assert followed_file.apply_saved(settings).resources == ("public-ip",)
