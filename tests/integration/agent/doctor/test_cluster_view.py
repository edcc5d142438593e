"""The doctor's checks of this node's state, its name, the agent's view and the placement."""

from __future__ import annotations

from typing import Any

import pytest
from eip_agent.node_state import ClusterView, Membership, Placement
from eip_agent.pacemaker.crm_mon import parse_crm_mon
from eip_agent.tools.doctor import node
from eip_agent.tools.doctor.resource_checks import check_placement
from eip_contract.report import ReasonCode

from tests.support.agent.doctor_samples import get_only_problem, list_problems


def check_state(state: str, **fields: Any) -> list[tuple[str, str]]:
    return list_problems(node.check_node_state(ClusterView(state, "n1", **fields)))


def test_node_state_check_passes_only_for_a_healthy_online_node() -> None:
    assert check_state("online") == []
    assert check_state("offline")[0][0] == "failure"
    assert check_state("standby")[0][0] == "warning"
    assert "red" in check_state("online", health_problems=("x",))[0][1]
    unknown = check_state("unknown", error="crm_mon: exit status 4: Permission denied")
    assert unknown[0] == ("failure", unknown[0][1])
    assert "exit status 4: Permission denied" in unknown[0][1]


def build_agent_status(
    state: str = "online", poll_error: str = "", name: str = "n1"
) -> dict[str, Any]:
    codes = {"cluster_polls": "unreadable"} if poll_error else {}
    return {
        "cluster_polls": poll_error or "ok",
        "error_codes": codes,
        "report": {"node_name": name, "pacemaker": {"state": state}},
    }


@pytest.mark.parametrize(
    ("agent_status", "expected"),
    [
        (
            build_agent_status(poll_error="crm_mon: exit status 4: Permission denied"),
            "Permission denied",
        ),
        (build_agent_status("unknown"), "state is online, but the agent reports unknown"),
        (build_agent_status("offline"), "the agent reports offline"),
        (
            build_agent_status(name="ip-10-0-1-11"),
            "reports as ip-10-0-1-11, but Pacemaker calls this node n1",
        ),
    ],
)
def test_agent_view_check_fails_when_agent_and_doctor_disagree(
    agent_status: dict[str, Any], expected: str
) -> None:
    level, message = get_only_problem(
        node.check_agent_view(agent_status, ClusterView("online", "n1"))
    )
    assert level == "failure"
    assert expected in message
    assert (
        list_problems(node.check_agent_view(build_agent_status(), ClusterView("online", "n1")))
        == []
    )
    assert (
        list_problems(node.check_agent_view(build_agent_status("offline"), ClusterView("offline")))
        == []
    )
    no_report = build_agent_status() | {"report": None}
    assert list(node.check_agent_view(no_report, ClusterView("online", "n1"))) == []


def test_name_check_reports_different_unknown_and_invalid_names() -> None:
    assert not list(node.check_node_names(ClusterView("online", "HANA01"), "", "hana01"))
    (mismatch,) = node.check_node_names(ClusterView("online", "n1"), "", "ip-1")
    (lookup_failure,) = node.check_node_names(ClusterView(), "no", "ip-1")
    assert mismatch.message == "Pacemaker calls this node n1, not ip-1"
    assert "no; using ip-1" in lookup_failure.message
    view = ClusterView("online", "n1", membership=Membership(invalid_names=("n 3",)))
    assert "'n 3'" in get_only_problem(node.check_node_names(view, "", "n1"))[1]


def test_placement_check_fails_when_the_target_is_a_remote_node() -> None:
    finding = check_placement("eip", Placement(True, "r1"), "n1", ("n1", "n2"))
    assert (finding.level, "a remote node" in finding.message) == ("failure", True)
    assert check_placement("eip", Placement(True, "n2"), "n1", ("n1", "n2")).level == "ok"


@pytest.mark.parametrize(
    ("placement", "level", "expected"),
    [
        (Placement(True, "n2"), "ok", "the failover target is n2"),
        (Placement(False, "n3", "banned"), "failure", "n1 cannot take over eip: banned"),
        (Placement(True, "", "banned"), "failure", "no node would take over eip: banned"),
        (Placement(True, None, "votes"), "warning", "the failover target is unknown: votes"),
        (
            Placement(None, "n2", "timeout"),
            "warning",
            "cannot determine whether n1 could take over eip: timeout",
        ),
        (Placement(False, None, "", ReasonCode.BANNED_BY_CONSTRAINT), "warning", "another node"),
        (Placement(), "warning", "cannot determine"),
    ],
)
def test_placement_check_passes_only_for_a_definite_prediction(
    placement: Placement, level: str, expected: str
) -> None:
    finding = check_placement("eip", placement, "n1", ("n1", "n2"))
    assert finding.level == level
    assert expected in finding.message


def test_starting_pacemaker_is_not_blamed_on_acls() -> None:
    starting = parse_crm_mon("<pacemaker-result><nodes/></pacemaker-result>", "n1", ["eip"])
    for (finding,) in (
        node.check_node_state(starting),
        node.check_agent_view(build_agent_status(poll_error=starting.error), starting),
        node.check_agent_view(build_agent_status("offline"), ClusterView("pending", "n1")),
    ):
        assert "still starting" in finding.message + finding.remediation
        assert "ACL" not in finding.message + finding.remediation


def test_placement_check_does_not_fail_for_a_start_that_the_agent_refused() -> None:
    placement = Placement(False, "", "eip has failed", ReasonCode.RESOURCE_FAILED, "eip")
    assert check_placement("eip", placement, "n2", ("n1", "n2"), ["eip"]).level == "warning"
    assert check_placement("eip", placement, "n2", ("n1", "n2"), []).level == "failure"
