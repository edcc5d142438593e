"""What Pacemaker runs in parts, or more than once: groups, bundles and clones as one state."""

from __future__ import annotations

from pathlib import Path

import pytest
from eip_agent.pacemaker.crm_mon import parse_crm_mon
from eip_agent.state import ClusterView
from unit.agent.pacemaker.test_crm_mon import built, primitive

SAMPLES = Path(__file__).parents[3] / "support/agent/samples"
FS, APP = primitive("fs", "Started", "n1"), primitive("app", "Started", "n1")
NO_FS, NO_APP = "<resource id='fs' role='Stopped'/>", "<resource id='app' role='Stopped'/>"
APP_OFF = "<resource id='app' role='Stopped' target_role='Stopped'/>"
FS_OFF = "<resource id='fs' role='Stopped' target_role='Stopped'/>"
FS_STOPS = primitive("fs", "Started", "n1", "target_role='Stopped'")
APP_STOPS = primitive("app", "Stopping", "n1", "target_role='Stopped'")
STARTS = "<resource id='app' role='Stopped' pending='Starting'><node name='n1'/></resource>"
APP_FAILED = primitive("app", "Started", "n1", "failed='true'")


@pytest.mark.parametrize(
    ("members", "state", "in_the_end"),
    [
        (FS + APP, "started", None),
        (FS + STARTS, "starting", None),
        (FS + primitive("app", "Starting", "n1"), "starting", None),
        (FS + NO_APP, "starting", "started"),
        (FS + APP_OFF, "started", None),
        (FS + APP_STOPS, "started", None),
        (FS_OFF + NO_APP, "stopped", None),
        (FS_STOPS + NO_APP, "stopped", None),
        (FS_STOPS + APP_STOPS, "started", None),
        (NO_FS + APP_OFF, "stopped", None),
        (NO_FS + APP, "stopped", None),
        (NO_FS + NO_APP, "stopped", None),
        (FS + APP_FAILED, "failed", None),
    ],
)
def test_of_a_group_those_members_count_that_pacemaker_means_to_run(
    members: str, state: str, in_the_end: str | None
) -> None:
    view = built(f"<group id='eip'>{members}</group>")
    assert (view.resources.roles["eip"], view.resources.partially_started.get("eip")) == (
        state,
        in_the_end,
    )
    assert bool(view.resources.incomplete_groups) == (state != "started")


def test_a_group_with_a_disabled_member_is_started_where_the_others_run() -> None:
    text = (SAMPLES / "group_member_disabled.n1.xml").read_text()
    here, there = (parse_crm_mon(text, node, ["web"]) for node in ("n1", "n2"))
    assert (here.resources.roles["web"], there.resources.roles["web"]) == ("started", "stopped")
    assert here.resources.running_on["web"] == frozenset({"n1"})


@pytest.mark.parametrize("watched", ["web", "httpd"])
def test_a_bundle_is_what_its_best_replica_on_a_node_is(watched: str) -> None:
    text = (SAMPLES / "bundle.n1.xml").read_text()
    here, there = (parse_crm_mon(text, node, [watched]) for node in ("n1", "n2"))
    assert (here.resources.roles[watched], there.resources.roles[watched]) == ("started", "stopped")
    assert here.resources.top_level == {watched: "web"}
    assert here.resources.running_on[watched] == frozenset({"n1"})


def test_a_replica_without_its_service_is_never_started() -> None:
    text = (SAMPLES / "bundle.n1.xml").read_text()
    begin, end = text.index('<resource id="httpd"'), text.index('<resource id="web-podman-0"')
    without = text[:begin] + '<resource id="httpd" role="Stopped"/>' + text[end:]
    view = parse_crm_mon(without, "n1", ["web"])
    assert (view.resources.roles, view.resources.partially_started) == (
        {"web": "starting"},
        {"web": "stopped"},
    )
    starts = without.replace('<resource id="httpd" role="Stopped"/>', httpd("Starting"))
    view = parse_crm_mon(starts, "n1", ["web"])
    assert (view.resources.roles, view.resources.partially_started) == ({"web": "starting"}, {})


def httpd(role: str) -> str:
    return f'<resource id="httpd" role="{role}"><node name="web-0"/></resource>'


def test_a_clone_runs_on_every_node_and_on_each_it_is_started() -> None:
    text = (SAMPLES / "clone_everywhere.n1.xml").read_text()
    view = parse_crm_mon(text, "n1", ["web"])
    assert view.resources.roles == {"web": "started"}
    assert view.resources.running_on["web"] == frozenset({"n1", "n2"})


COPY = "<resource id='db' role='{}' {}><node name='{}'/></resource>"


@pytest.mark.parametrize(
    ("copies", "here", "there"),
    [
        (("Promoted", ""), "started", "stopped"),
        (("Unpromoted", ""), "stopped", "stopped"),
        (("Unpromoted", "failed='true'"), "failed", "stopped"),
        (("Unpromoted", "pending='Promoting'"), "starting", "stopped"),
        (("Stopped", ""), "stopped", "stopped"),
        (("Promoted", "failed='true' failure_ignored='true'"), "started", "stopped"),
    ],
)
def test_of_a_promotable_clone_the_promotion_counts(
    copies: tuple[str, str], here: str, there: str
) -> None:
    resources = (
        "<clone id='db-clone' multi_state='true'>"
        f"{COPY.format(*copies, 'n1')}{COPY.format('Unpromoted', '', 'n2')}</clone>"
    )
    for watched in ("db", "db-clone"):
        views = {node: seen(resources, node, watched) for node in ("n1", "n2")}
        assert (views["n1"].resources.roles[watched], views["n2"].resources.roles[watched]) == (
            here,
            there,
        )
        assert not views["n1"].resources.partially_started


def seen(resources: str, node: str, watched: str, more: str = "") -> ClusterView:
    text = (
        "<r><nodes><node name='n1' id='1' online='true' type='member'/>"
        "<node name='n2' id='2' online='true' type='member'/>"
        "<node name='guest' id='vm' online='true' type='remote'/></nodes>"
        f"<resources>{resources}</resources>{more}</r>"
    )
    return parse_crm_mon(text, node, [watched])


def test_a_failed_promotion_is_remembered_as_a_failure_here() -> None:
    failed = "<failures><failure op_key='db_promote_0' node='n1' task='promote'/></failures>"
    resources = f"<clone id='c' multi_state='true'>{COPY.format('Unpromoted', '', 'n1')}</clone>"
    assert seen(resources, "n1", "db", failed).resources.failed_here == {"db"}
    assert seen(resources, "n2", "db", failed).resources.failed_here == frozenset()


def test_what_runs_on_a_remote_or_guest_node_runs_on_no_node_of_the_cluster() -> None:
    for node in ("n1", "n2"):
        view = seen(primitive("eip", "Started", "guest"), node, "eip")
        assert (view.resources.roles["eip"], view.resources.running_on["eip"]) == (
            "stopped",
            frozenset(),
        )
        assert (view.state, view.membership.members) == ("online", ("n1", "n2"))


def test_a_cloned_group_has_a_state_on_each_node() -> None:
    def copy(number: int, node: str, app: str) -> str:
        members = primitive("fs", "Started", node) + primitive("app", app, node)
        return f"<group id='web:{number}'>{members}</group>"

    resources = f"<clone id='c'>{copy(0, 'n1', 'Started')}{copy(1, 'n2', 'Stopping')}</clone>"
    views = [seen(resources, node, "web") for node in ("n1", "n2")]
    assert [view.resources.roles["web"] for view in views] == ["started", "started"]
    assert views[0].resources.running_on["web"] == frozenset({"n1", "n2"})


@pytest.mark.parametrize("unmanaged", ["managed='false'", "managed='false' blocked='true'"])
def test_an_unmanaged_member_that_stays_stopped_leaves_no_group_starting_for_ever(
    unmanaged: str,
) -> None:
    stopped = f"<resource id='app' role='Stopped' {unmanaged}/>"
    view = built(f"<group id='eip'>{FS}{stopped}</group>")
    assert (view.resources.roles["eip"], view.resources.partially_started) == (
        "starting",
        {"eip": "started"},
    )
