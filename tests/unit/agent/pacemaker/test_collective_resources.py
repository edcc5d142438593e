"""Tests how groups, bundles and clones are reduced to one state per node."""

from __future__ import annotations

from pathlib import Path

import pytest
from eip_agent.node_state import ClusterView
from eip_agent.pacemaker.crm_mon import parse_crm_mon

from tests.unit.agent.pacemaker.test_crm_mon import build_view, primitive

SAMPLES = Path(__file__).parents[3] / "support/agent/samples"
FS, APP = primitive("fs", "Started", "n1"), primitive("app", "Started", "n1")
FS_STOPPED, APP_STOPPED = (
    "<resource id='fs' role='Stopped'/>",
    "<resource id='app' role='Stopped'/>",
)
APP_DISABLED = "<resource id='app' role='Stopped' target_role='Stopped'/>"
FS_DISABLED = "<resource id='fs' role='Stopped' target_role='Stopped'/>"
FS_STOPPING = primitive("fs", "Started", "n1", "target_role='Stopped'")
APP_STOPPING = primitive("app", "Stopping", "n1", "target_role='Stopped'")
APP_STARTING = "<resource id='app' role='Stopped' pending='Starting'><node name='n1'/></resource>"
APP_FAILED = primitive("app", "Started", "n1", "failed='true'")


@pytest.mark.parametrize(
    ("members", "state", "final_state"),
    [
        (FS + APP, "started", None),
        (FS + APP_STARTING, "starting", None),
        (FS + primitive("app", "Starting", "n1"), "starting", None),
        (FS + APP_STOPPED, "starting", "started"),
        (FS + APP_DISABLED, "started", None),
        (FS + APP_STOPPING, "started", None),
        (FS_DISABLED + APP_STOPPED, "stopped", None),
        (FS_STOPPING + APP_STOPPED, "stopped", None),
        (FS_STOPPING + APP_STOPPING, "started", None),
        (FS_STOPPED + APP_DISABLED, "stopped", None),
        (FS_STOPPED + APP, "stopped", None),
        (FS_STOPPED + APP_STOPPED, "stopped", None),
        (FS + APP_FAILED, "failed", None),
    ],
)
def test_group_state_depends_on_enabled_members(
    members: str, state: str, final_state: str | None
) -> None:
    view = build_view(f"<group id='eip'>{members}</group>")
    assert (view.resources.roles["eip"], view.resources.partially_started.get("eip")) == (
        state,
        final_state,
    )
    assert bool(view.resources.incomplete_groups) == (state != "started")


def test_group_with_disabled_member_is_started_if_other_members_run() -> None:
    text = (SAMPLES / "group_member_disabled.n1.xml").read_text()
    on_n1, on_n2 = (parse_crm_mon(text, node, ["web"]) for node in ("n1", "n2"))
    assert (on_n1.resources.roles["web"], on_n2.resources.roles["web"]) == ("started", "stopped")
    assert on_n1.resources.running_on["web"] == frozenset({"n1"})


@pytest.mark.parametrize("watched", ["web", "httpd"])
def test_bundle_has_state_of_its_best_replica(watched: str) -> None:
    text = (SAMPLES / "bundle.n1.xml").read_text()
    on_n1, on_n2 = (parse_crm_mon(text, node, [watched]) for node in ("n1", "n2"))
    assert (on_n1.resources.roles[watched], on_n2.resources.roles[watched]) == (
        "started",
        "stopped",
    )
    assert on_n1.resources.top_level == {watched: "web"}
    assert on_n1.resources.running_on[watched] == frozenset({"n1"})


def test_replica_without_its_service_is_not_started() -> None:
    text = (SAMPLES / "bundle.n1.xml").read_text()
    begin, end = text.index('<resource id="httpd"'), text.index('<resource id="web-podman-0"')
    without_service = text[:begin] + '<resource id="httpd" role="Stopped"/>' + text[end:]
    view = parse_crm_mon(without_service, "n1", ["web"])
    assert (view.resources.roles, view.resources.partially_started) == (
        {"web": "starting"},
        {"web": "stopped"},
    )
    service_starting = without_service.replace(
        '<resource id="httpd" role="Stopped"/>', httpd("Starting")
    )
    view = parse_crm_mon(service_starting, "n1", ["web"])
    assert (view.resources.roles, view.resources.partially_started) == ({"web": "starting"}, {})


def httpd(role: str) -> str:
    return f'<resource id="httpd" role="{role}"><node name="web-0"/></resource>'


def test_clone_is_started_on_every_node_that_runs_it() -> None:
    text = (SAMPLES / "clone_everywhere.n1.xml").read_text()
    view = parse_crm_mon(text, "n1", ["web"])
    assert view.resources.roles == {"web": "started"}
    assert view.resources.running_on["web"] == frozenset({"n1", "n2"})


INSTANCE = "<resource id='db' role='{}' {}><node name='{}'/></resource>"


@pytest.mark.parametrize(
    ("instance", "on_n1", "on_n2"),
    [
        (("Promoted", ""), "started", "stopped"),
        (("Unpromoted", ""), "stopped", "stopped"),
        (("Unpromoted", "failed='true'"), "failed", "stopped"),
        (("Unpromoted", "pending='Promoting'"), "starting", "stopped"),
        (("Stopped", ""), "stopped", "stopped"),
        (("Promoted", "failed='true' failure_ignored='true'"), "started", "stopped"),
    ],
)
def test_promotable_clone_is_started_only_if_promoted(
    instance: tuple[str, str], on_n1: str, on_n2: str
) -> None:
    resources = (
        "<clone id='db-clone' multi_state='true'>"
        f"{INSTANCE.format(*instance, 'n1')}{INSTANCE.format('Unpromoted', '', 'n2')}</clone>"
    )
    for watched in ("db", "db-clone"):
        views = {node: parse_resources(resources, node, watched) for node in ("n1", "n2")}
        assert (views["n1"].resources.roles[watched], views["n2"].resources.roles[watched]) == (
            on_n1,
            on_n2,
        )
        assert not views["n1"].resources.partially_started


def parse_resources(resources: str, node: str, watched: str, extra_xml: str = "") -> ClusterView:
    text = (
        "<r><nodes><node name='n1' id='1' online='true' type='member'/>"
        "<node name='n2' id='2' online='true' type='member'/>"
        "<node name='guest' id='vm' online='true' type='remote'/></nodes>"
        f"<resources>{resources}</resources>{extra_xml}</r>"
    )
    return parse_crm_mon(text, node, [watched])


def test_failed_promotion_counts_only_on_its_node() -> None:
    failed = "<failures><failure op_key='db_promote_0' node='n1' task='promote'/></failures>"
    resources = (
        f"<clone id='c' multi_state='true'>{INSTANCE.format('Unpromoted', '', 'n1')}</clone>"
    )
    assert parse_resources(resources, "n1", "db", failed).resources.failed_here == {"db"}
    assert parse_resources(resources, "n2", "db", failed).resources.failed_here == frozenset()


def test_resource_on_guest_node_is_stopped_on_cluster_nodes() -> None:
    for node in ("n1", "n2"):
        view = parse_resources(primitive("eip", "Started", "guest"), node, "eip")
        assert (view.resources.roles["eip"], view.resources.running_on["eip"]) == (
            "stopped",
            frozenset(),
        )
        assert (view.state, view.membership.members) == ("online", ("n1", "n2"))


def test_cloned_group_has_a_state_on_each_node() -> None:
    def build_instance(number: int, node: str, app: str) -> str:
        members = primitive("fs", "Started", node) + primitive("app", app, node)
        return f"<group id='web:{number}'>{members}</group>"

    instances = build_instance(0, "n1", "Started") + build_instance(1, "n2", "Stopping")
    resources = f"<clone id='c'>{instances}</clone>"
    views = [parse_resources(resources, node, "web") for node in ("n1", "n2")]
    assert [view.resources.roles["web"] for view in views] == ["started", "started"]
    assert views[0].resources.running_on["web"] == frozenset({"n1", "n2"})


@pytest.mark.parametrize("unmanaged", ["managed='false'", "managed='false' blocked='true'"])
def test_group_with_stopped_unmanaged_member_is_partially_started(
    unmanaged: str,
) -> None:
    stopped = f"<resource id='app' role='Stopped' {unmanaged}/>"
    view = build_view(f"<group id='eip'>{FS}{stopped}</group>")
    assert (view.resources.roles["eip"], view.resources.partially_started) == (
        "starting",
        {"eip": "started"},
    )
