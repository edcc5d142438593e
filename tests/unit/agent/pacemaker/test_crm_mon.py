"""Tests the parsers with recorded (`samples/`) and synthetic Pacemaker and Corosync output."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from eip_agent.node_state import ClusterView
from eip_agent.pacemaker.corosync import CommandLinks, parse_cfgtool
from eip_agent.pacemaker.crm_mon import parse_crm_mon, parse_quorum_mode

SAMPLES = Path(__file__).parents[3] / "support/agent/samples"


def parse_sample(state: str, node: str) -> ClusterView:
    return parse_crm_mon((SAMPLES / f"{state}.{node}.xml").read_text(), node, ["eip"])


@pytest.mark.parametrize(
    ("name", "node", "state", "members", "lost", "shut_down", "role"),
    [
        ("healthy", "n1", "online", ("n1", "n2"), set(), set(), "started"),
        ("healthy", "n2", "online", ("n1", "n2"), set(), set(), "stopped"),
        ("node_lost", "n2", "online", ("n2",), {"n1"}, set(), "started"),
        ("peer_stopped_gracefully", "n1", "online", ("n1",), set(), {"n2"}, "started"),
        ("splitbrain", "n1", "online", ("n1",), {"n2"}, set(), "started"),
        ("splitbrain", "n2", "online", ("n2",), {"n1"}, set(), "started"),
        ("standby", "n2", "standby", ("n1", "n2"), set(), set(), "stopped"),
        ("failed_monitor", "n1", "online", ("n1", "n2"), set(), set(), "started"),
        ("failed_monitor", "n2", "online", ("n1", "n2"), set(), set(), "stopped"),
        ("failed_stop_blocked", "n1", "standby", ("n1", "n2"), set(), set(), "failed"),
        ("failed_stop_blocked", "n2", "online", ("n1", "n2"), set(), set(), "stopped"),
        ("cold_start_alone", "n1", "online", ("n1",), set(), {"n2"}, "started"),
        ("api_outage_both_failed", "n1", "online", ("n1", "n2"), set(), set(), "stopped"),
    ],
)
def test_recorded_samples_are_parsed(
    *,
    name: str,
    node: str,
    state: str,
    members: tuple[str, ...],
    lost: set[str],
    shut_down: set[str],
    role: str,
) -> None:
    view = parse_sample(name, node)
    assert (view.state, view.membership.members) == (state, members)
    assert (set(view.membership.lost), set(view.membership.shut_down)) == (lost, shut_down)
    assert view.resources.roles == {"eip": role}
    assert view.membership.node_ids == {"n1": 1, "n2": 2}


def test_node_without_pacemaker_is_offline() -> None:
    assert parse_sample("peer_stopped_gracefully", "n2").state == "offline"


def test_quorum_and_dc_are_parsed() -> None:
    assert (
        parse_sample("healthy", "n1").membership.dc,
        parse_sample("healthy", "n1").membership.quorate,
    ) == (
        "n2",
        True,
    )
    assert not parse_sample("cold_start_alone", "n1").membership.quorate


def test_failed_start_counts_as_local_failure_but_failed_stop_does_not() -> None:
    view = parse_sample("api_outage_both_failed", "n1")
    other = parse_crm_mon((SAMPLES / "api_outage_both_failed.n1.xml").read_text(), "n9", ["eip"])
    assert (view.resources.failed_here, other.state) == (frozenset({"eip"}), "unknown")
    assert parse_sample("failed_stop_blocked", "n1").resources.failed_here == frozenset()


@pytest.mark.parametrize(
    ("key", "failed"),
    [
        ("eip_start_0", {"eip"}),
        ("eip_monitor_10000", {"eip"}),
        ("eip:0_monitor_10000", {"eip"}),
        ("my_eip_start_0", {"my_eip"}),
        ("eip_stop_0", set()),
        ("eip_promote_0", {"eip"}),
        ("eip_start_start_0", {"eip_start"}),
        ("eip_monitor_0_monitor_10000", {"eip_monitor_0"}),
        ("eip_migrate_to_0", set()),
    ],
)
def test_failed_resource_is_parsed_from_operation_key(key: str, failed: set[str]) -> None:
    text = (SAMPLES / "api_outage_both_failed.n1.xml").read_text()
    failures = (
        f'<failures><failure op_key="{key}" node="n1" exitstatus="x" exitreason=""/></failures>'
    )
    view = parse_crm_mon(
        re.sub(r"<failures>.*</failures>", failures, text, flags=re.DOTALL), "n1", ["eip"]
    )
    assert view.resources.failed_here == failed


def test_failed_resource_does_not_count_as_running() -> None:
    assert parse_sample("failed_stop_blocked", "n2").resources.running_on == {"eip": frozenset()}
    assert parse_sample("healthy", "n2").resources.running_on == {"eip": frozenset({"n1"})}


def test_pending_start_on_peer_does_not_affect_holder_after_partition() -> None:
    text = (SAMPLES / "heal_while_starting.n2.xml").read_text()
    holder, peer = (parse_crm_mon(text, node, ["eip"]) for node in ("n1", "n2"))
    assert (holder.resources.roles, peer.resources.roles) == (
        {"eip": "started"},
        {"eip": "starting"},
    )
    assert peer.resources.running_on == {"eip": frozenset({"n1"})}


def test_failed_start_on_peer_does_not_affect_holder_after_partition() -> None:
    text = (SAMPLES / "heal_after_refusal.n2.xml").read_text()
    holder, peer = (parse_crm_mon(text, node, ["eip"]) for node in ("n1", "n2"))
    assert (holder.resources.roles, peer.resources.roles) == (
        {"eip": "started"},
        {"eip": "failed"},
    )


def test_duplicate_counts_as_failed_only_if_it_has_not_started_since() -> None:
    text = (SAMPLES / "heal_after_refusal.n2.xml").read_text()
    for call, state in ((5, "started"), (8, "failed")):  # The start on n1 is call 6.
        failure = f'<failure op_key="eip_monitor_10000" node="n1" call="{call}"/>'
        view = parse_crm_mon(text.replace("</failures>", f"{failure}</failures>"), "n1", ["eip"])
        assert view.resources.duplicates == {"eip": {"n1": state, "n2": "failed"}}


def test_failure_of_other_resource_is_ignored_after_partition() -> None:
    """The other resource's name starts with the name of the watched resource."""
    text = (SAMPLES / "heal_after_refusal.n2.xml").read_text()
    failed = '<failure op_key="eip_metrics_monitor_10000" node="n1" exitstatus="not running"/>'
    holder = parse_crm_mon(text.replace("</failures>", f"{failed}</failures>"), "n1", ["eip"])
    assert holder.resources.roles == {"eip": "started"}
    assert holder.resources.failed_here == {"eip_metrics"}


@pytest.mark.parametrize("text", ["", "Pacemaker is running", "<a", "<pacemaker-result/>"])
def test_invalid_output_gives_unknown_state(text: str) -> None:
    assert parse_crm_mon(text, "n1", ["eip"]).state == "unknown"


def build_view(resources: str, node: str = 'online="true"', options: str = "") -> ClusterView:
    text = (
        f"<pacemaker-result><summary><cluster_options {options}/></summary><nodes>"
        f'<node name="n1" id="1" {node}/><node name="n2" id="2" online="true"/></nodes>'
        f"<resources>{resources}</resources></pacemaker-result>"
    )
    return parse_crm_mon(text, "n1", ["eip"])


def primitive(resource_id: str, role: str, node: str, extra: str = "") -> str:
    return f'<resource id="{resource_id}" role="{role}" {extra}><node name="{node}"/></resource>'


MEMBER_A = primitive("a", "Started", "n1")
UNPROMOTED_ON_N2 = primitive("eip", "Unpromoted", "n2")


@pytest.mark.parametrize(
    ("resources", "state", "top_level"),
    [
        (f"<group id='g'>{primitive('eip', 'Started', 'n1')}</group>", "started", "g"),
        (f"<clone id='c'>{primitive('eip', 'Promoted', 'n1')}</clone>", "started", "c"),
        (f"<clone id='c'>{primitive('eip', 'Master', 'n1')}</clone>", "started", "c"),
        (f"<clone id='c'>{primitive('eip:0', 'Unpromoted', 'n1')}</clone>", "stopped", "c"),
        (f"<clone id='c'>{primitive('eip', 'Slave', 'n1')}</clone>", "stopped", "c"),
        (primitive("eip", "Starting", "n1"), "starting", "eip"),
        (primitive("eip", "Stopping", "n1"), "started", "eip"),
        (primitive("eip", "Stopped", "n1", 'pending="Starting"'), "starting", "eip"),
        (primitive("eip", "Started", "n1", 'failed="true"'), "failed", "eip"),
        (primitive("eip", "Started", "n2"), "stopped", "eip"),
        (f"<group id='eip'>{MEMBER_A}{primitive('b', 'Started', 'n1')}</group>", "started", "eip"),
        (f"<group id='eip'>{MEMBER_A}<resource id='b' role='Stopped'/></group>", "starting", "eip"),
        (
            f"<clone id='c'>{UNPROMOTED_ON_N2}{primitive('eip', 'Promoted', 'n1')}</clone>",
            "started",
            "c",
        ),
    ],
)
def test_groups_clones_and_roles_are_reduced_to_one_state(
    resources: str, state: str, top_level: str
) -> None:
    view = build_view(resources)
    assert (view.resources.roles["eip"], view.resources.top_level["eip"]) == (state, top_level)


@pytest.mark.parametrize(
    ("node", "options", "state"),
    [
        ('online="true" pending="true"', "", "pending"),
        ('online="false"', "", "pending"),
        ('online="true" standby_onfail="true"', "", "standby"),
        ('online="true" maintenance="true"', "", "maintenance"),
        ('online="true"', 'maintenance-mode="true"', "maintenance"),
    ],
)
def test_node_state_follows_node_flags_and_maintenance_mode(
    node: str, options: str, state: str
) -> None:
    assert build_view("", node, options).state == state


@pytest.mark.parametrize(
    ("name", "agent", "externally_managed"),
    [
        ("eip", "ocf:heartbeat:awseip", ("eip",)),
        ("eip", "ocf::heartbeat:aws-vpc-move-ip", ("eip",)),
        ("eip", "ocf:eip-arbiter:eip", ()),
        ("other", "ocf:heartbeat:awseip", ()),
    ],
)
def test_watched_resource_with_third_party_agent_is_externally_managed(
    name: str, agent: str, externally_managed: tuple[str, ...]
) -> None:
    assert (
        build_view(
            primitive(name, "Started", "n1", f'resource_agent="{agent}"')
        ).resources.externally_managed
        == externally_managed
    )


def test_red_node_health_is_a_health_failure() -> None:
    assert build_view("", 'online="true" health="red"').health_problems
    assert not build_view("", 'online="true" health="green"').health_problems


def test_quorum_mode_is_parsed_from_flags() -> None:
    assert parse_quorum_mode((SAMPLES / "healthy.n1.quorumtool.txt").read_text()) == "two_node"
    alone = (SAMPLES / "cold_start_alone.n1.quorumtool.txt").read_text()
    assert parse_quorum_mode(alone) == "two_node"
    assert parse_quorum_mode("Flags:            Quorate ") == "majority"
    assert parse_quorum_mode("Flags:            2Node Quorate Qdevice ") == "device"
    assert parse_quorum_mode("Cannot initialize QUORUM service") == "unknown"


def test_reachable_nodes_are_parsed_from_cfgtool() -> None:
    assert parse_cfgtool((SAMPLES / "healthy.n1.cfgtool.txt").read_text()) == {2: True}
    assert parse_cfgtool((SAMPLES / "splitbrain.n1.cfgtool.txt").read_text()) == {}
    assert parse_cfgtool("nodeid: 2 not reachable\n") == {2: False}


@pytest.mark.parametrize(
    ("name", "links"),
    [
        ("healthy.n1", {2: True}),
        ("splitbrain.n1", {2: False}),
        ("peer_stopped_gracefully.n2", None),
    ],
)
def test_command_links_have_same_format_as_library_links(name: str, links: object) -> None:
    path = SAMPLES / f"{name}.cfgtool.txt"
    assert CommandLinks(["sh", "-c", 'cat "$0"', str(path)]).read([2]) == links


def test_remote_nodes_and_invalid_names_are_excluded_from_membership() -> None:
    guests = "".join(
        f'<node name="{name}" id="{name}" online="true" type="remote"/>'
        for name in ("httpd-bundle-0", "_worker")
    )
    text = f"""<pacemaker-result><summary><current_dc name="n 3" with_quorum="true"/></summary>
        <nodes>{guests}<node name="n1" id="1" online="true" type="member"/>
        <node name="n 3" id="3" online="true" type="member"/>
        <node name="n2" id="2" online="true" type="member"/></nodes>
        <status code="0"/></pacemaker-result>"""
    view = parse_crm_mon(text, "n1", ("eip",))
    assert view.membership.members == ("n1", "n2")
    assert set(view.membership.node_ids) == {"n1", "n2"}
    assert (view.membership.dc, view.membership.quorate) == (None, True), "the DC's name is invalid"
    assert view.membership.invalid_names == ("n 3",)
    assert "is not valid in reports" in parse_crm_mon(text, "n 3", ("eip",)).error


def test_node_name_may_start_with_underscore() -> None:
    text = (SAMPLES / "healthy.n1.xml").read_text().replace('"n2"', '"_n2"')
    assert parse_crm_mon(text, "n1", ["eip"]).membership.members == ("_n2", "n1")


@pytest.mark.parametrize("name", ["hana01", "HANA01", "Hana01"])
def test_node_name_is_matched_case_insensitively(name: str) -> None:
    text = (SAMPLES / "healthy.n1.xml").read_text()
    text = text.replace('"n1"', '"HANA01"').replace('"n2"', '"HANA02"')
    view = parse_crm_mon(text, name, ["eip"])
    assert (view.state, view.node_name, view.resources.roles) == (
        "online",
        "HANA01",
        {"eip": "started"},
    )
    assert view.membership.lost == view.membership.shut_down == frozenset()
    other = parse_crm_mon(text, "hana02", ["eip"])
    assert (other.node_name, other.resources.roles) == ("HANA02", {"eip": "stopped"})


def test_exact_node_name_wins_over_case_insensitive_match() -> None:
    """Pacemaker does not allow such a pair of names, but the parser still handles it."""
    text = (SAMPLES / "healthy.n1.xml").read_text().replace('"n2"', '"N1"')
    assert parse_crm_mon(text, "n1", ["eip"]).node_name == "n1"
    assert parse_crm_mon(text, "N1", ["eip"]).node_name == "N1"


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "crm_mon did not return XML"),
        ("<pacemaker-result><nodes/></pacemaker-result>", "Unless Pacemaker is still starting"),
        (
            "<r><status code='4' message='Denied'><errors><error>why</error></errors></status></r>",
            "crm_mon reported 'Denied'; why",
        ),
        (
            "<r><nodes><node name='a' type='member'/><node name='b'/></nodes></r>",
            "Pacemaker has no node n1; its nodes are a, b",
        ),
    ],
)
def test_unknown_view_has_error_message(text: str, reason: str) -> None:
    view = parse_crm_mon(text, "n1", ["eip"])
    assert view.state == "unknown"
    assert reason in view.error


def test_dead_cib_daemon_is_not_reported_as_acl_problem() -> None:
    """In this case, `crm_mon` exits with status 0 and lists no nodes."""
    view = parse_crm_mon((SAMPLES / "no_cib_daemon.xml").read_text(), "n1", ["eip"])
    reason = "crm_mon reported 'Could not connect to the CIB: Transport endpoint is not connected'"
    assert (view.state, view.error) == ("unknown", reason)
