"""Tests the parser with output of `crm_mon` that was recorded on real clusters."""

from __future__ import annotations

import xml.etree.ElementTree as ET

import pytest
from eip_agent.cluster import ClusterError
from eip_agent.pacemaker.crm_mon import ResourceStatus, parse_nodes
from eip_agent.pacemaker.runner import parse_xml

from tests import ROOT

SAMPLES = ROOT / "tests/support/agent/samples"


def load(sample: str, old: str = "", new: str = "") -> ET.Element:
    """Return a sample, in which the first occurrence of a text is replaced."""
    text = (SAMPLES / f"{sample}.xml").read_text()
    assert old in text
    return parse_xml(text.replace(old, new, 1), "crm_mon")


@pytest.mark.parametrize(
    ("sample", "expected"),
    [
        ("healthy.n1", ("online", ["n1", "n2"], set(), "running")),
        ("node_lost.n2", ("online", ["n2"], {"n1"}, "running")),
        ("peer_stopped_gracefully.n1", ("online", ["n1"], set(), "running")),
        ("splitbrain.n1", ("online", ["n1"], {"n2"}, "running")),
        ("standby.n2", ("standby", ["n1", "n2"], set(), "stopped")),
        ("failed_monitor.n1", ("online", ["n1", "n2"], set(), "running")),
        ("failed_stop_blocked.n1", ("standby", ["n1", "n2"], set(), "failed")),
        ("cold_start_alone.n1", ("online", ["n1"], set(), "running")),
        ("failed_starts.n1", ("online", ["n1", "n2"], set(), "stopped")),
    ],
)
def test_sample_is_parsed(sample: str, expected: tuple[object, ...]) -> None:
    root, node = load(sample), sample[-2:]
    cluster, state = parse_nodes(root, node), ResourceStatus(root).get_state("eip", node)
    assert (cluster.state, list(cluster.members), cluster.lost, state) == expected


def test_quorum_and_dc_are_parsed() -> None:
    cluster = parse_nodes(load("healthy.n1"), "n1")
    assert (cluster.dc, cluster.quorate, cluster.members) == ("n2", True, {"n1": 1, "n2": 2})
    assert not parse_nodes(load("cold_start_alone.n1"), "n1").quorate


@pytest.mark.parametrize(
    ("sample", "on_n2"),
    [("merge_during_start", "starting"), ("merge_after_failed_start", "failed")],
)
def test_duplicate_on_the_peer_does_not_change_the_local_state(sample: str, on_n2: str) -> None:
    status = ResourceStatus(load(f"{sample}.n2"))
    assert [status.get_state("eip", node) for node in ("n1", "n2")] == ["running", on_n2]


@pytest.mark.parametrize(
    ("sample", "is_start"),
    [("failed_starts.n1", True), ("failed_monitor.n2", False), ("failed_stop_blocked.n1", False)],
)
def test_failed_start_is_distinguished_from_other_failures(sample: str, is_start: bool) -> None:
    failure = ResourceStatus(load(sample)).find_failure("eip", sample[-2:])
    assert failure
    assert failure.is_start is is_start


def test_pending_start_is_a_transition() -> None:
    assert parse_nodes(load("merge_during_start.n2"), "n2").is_in_transition
    assert not parse_nodes(load("healthy.n1"), "n1").is_in_transition


@pytest.mark.parametrize(
    ("flag", "state"),
    [
        ("pending", "pending"),
        ("standby_onfail", "standby"),
        ("maintenance", "maintenance"),
        ("maintenance-mode", "maintenance"),
        ("shutdown", "online"),
    ],
)
def test_flag_makes_a_node_unavailable(flag: str, state: str) -> None:
    cluster = parse_nodes(load("healthy.n1", f' {flag}="false"', f' {flag}="true"'), "n1")
    assert (cluster.state, "n1" in cluster.available) == (state, False)


def test_red_health_is_a_health_failure() -> None:
    assert parse_nodes(load("healthy.n1", 'health="green"', 'health="red"'), "n1").health_failures
    assert not parse_nodes(load("healthy.n1"), "n1").health_failures


@pytest.mark.parametrize("name", ["n 2", "n'2", "ü", "n" * 65])
def test_node_whose_name_no_report_can_carry_is_left_out_and_named(name: str) -> None:
    root = load("healthy.n1")
    for element in root.iterfind('.//*[@name="n2"]'):
        element.set("name", name)
    cluster = parse_nodes(root, "n1")
    assert (list(cluster.members), cluster.dc, cluster.lost) == (["n1"], name, frozenset())
    cause = "65 characters, but the limit is 64" if len(name) > 64 else "unsupported characters"
    assert [cause in each for each in cluster.exceeded_limits] == [True]
    with pytest.raises(ClusterError, match=cause):
        parse_nodes(root, name)


def test_output_without_nodes_is_an_error() -> None:
    """If Pacemaker's CIB daemon is dead, `crm_mon` exits with status 0."""
    with pytest.raises(ClusterError, match="crm_mon does not list the node n1"):
        parse_nodes(load("no_cib_daemon"), "n1")


@pytest.mark.parametrize(
    ("value", "expected"), [("i-0000000a@29000000", {"i-0000000a"}), ("other@1", set())]
)
def test_only_valid_instance_ids_of_members_are_accepted(value: str, expected: set[str]) -> None:
    template = '<node name="{}"><attribute name="eip-arbiter-instance" value="{}"/></node>'
    nodes = template.format("n1", "i-0000000b@1") + template.format("n2", value)
    root = load("node_lost.n2", "</nodes>", f"</nodes><node_attributes>{nodes}</node_attributes>")
    assert parse_nodes(root, "n2").instance_ids == expected


@pytest.mark.parametrize(
    ("unclean", "attempts", "expected"),
    [
        ("true", "", "required"),
        ("true", "pending", "pending"),
        ("true", "success failed pending", "failed"),
        ("true", "failed success pending", "pending"),
        ("false", "failed", "clean"),
    ],
)
def test_fencing_state_follows_the_latest_attempt(
    unclean: str, attempts: str, expected: str
) -> None:
    root = load("node_lost.n2", 'unclean="false"', f'unclean="{unclean}"')
    history = ET.SubElement(root, "fence_history")
    for second, status in enumerate(attempts.split()):
        completed = {} if status == "pending" else {"completed": f"2026-01-01 00:00:0{second}Z"}
        ET.SubElement(history, "fence_event", completed, target="n1", status=status)
    assert parse_nodes(root, "n2").fencing == {}
    root.findall("summary/cluster_options")[0].set("stonith-enabled", "true")
    assert parse_nodes(root, "n2").fencing == {"n1": expected}


@pytest.mark.parametrize(
    ("policy", "stops"), [("stop", True), ("demote", True), ("ignore", False), ("freeze", False)]
)
def test_no_quorum_policy_is_parsed_in_partition_with_quorum(policy: str, stops: bool) -> None:
    root = load("healthy.n1", 'no-quorum-policy="ignore"', f'no-quorum-policy="{policy}"')
    assert parse_nodes(root, "n1").stops_without_quorum == stops
