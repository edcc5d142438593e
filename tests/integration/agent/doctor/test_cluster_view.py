"""What the doctor says of this node in Pacemaker's eyes, and of what the agent itself sees."""

from __future__ import annotations

from typing import Any

import pytest
from eip_agent.state import ClusterView, Membership, Placement
from eip_agent.tools.doctor import node
from eip_agent.tools.doctor.resources import judge_chance
from support.agent.doctor_samples import bad, only


def here(state: str, **more: Any) -> list[tuple[str, str]]:
    return bad(node.check_here(ClusterView(state, "n1", **more)))


def test_this_node_in_pacemakers_eyes() -> None:
    assert here("online") == []
    assert here("offline")[0][0] == "failure"
    assert here("standby")[0][0] == "warning"
    assert "red" in here("online", health_failures=("x",))[0][1]
    unknown = here("unknown", error="crm_mon: exit status 4: Permission denied")
    assert unknown[0] == ("failure", unknown[0][1])
    assert "exit status 4: Permission denied" in unknown[0][1]


def sees(state: str = "online", looking: str = "", name: str = "n1") -> dict[str, Any]:
    codes = {"cluster_polls": "unreadable"} if looking else {}
    return {
        "cluster_polls": looking or "ok",
        "schema_version": 1,
        "error_codes": codes,
        "report": {"node_name": name, "pacemaker": {"state": state}},
    }


@pytest.mark.parametrize(
    ("answer", "says"),
    [
        (sees(looking="crm_mon: exit status 4: Permission denied"), "Permission denied"),
        (sees("unknown"), "you see this node online, but the agent sees it unknown"),
        (sees("offline"), "the agent sees it offline"),
        (sees(name="ip-10-0-1-11"), "reports as ip-10-0-1-11, but Pacemaker calls this node n1"),
    ],
)
def test_the_agent_must_see_what_the_doctor_sees(answer: dict[str, Any], says: str) -> None:
    level, said = only(node.judge_agents_sight(answer, ClusterView("online", "n1")))
    assert level == "failure"
    assert says in said
    assert bad(node.judge_agents_sight(sees(), ClusterView("online", "n1"))) == []
    assert bad(node.judge_agents_sight(sees("offline"), ClusterView("offline"))) == []
    no_report = sees() | {"report": None}
    assert list(node.judge_agents_sight(no_report, ClusterView("online", "n1"))) == []


def test_names_are_told_as_pacemaker_says_them() -> None:
    assert not list(node.judge_names(ClusterView("online", "HANA01"), "", "hana01"))
    (other,) = node.judge_names(ClusterView("online", "n1"), "", "ip-1")
    (silent,) = node.judge_names(ClusterView(), "no", "ip-1")
    assert other.found == "Pacemaker calls this node n1, not ip-1"
    assert "no; taken for ip-1" in silent.found
    strange = ClusterView("online", "n1", membership=Membership(invalid_names=("n 3",)))
    assert "'n 3'" in only(node.judge_names(strange, "", "n1"))[1]


def test_a_failover_to_a_remote_node_is_none() -> None:
    found = judge_chance("eip", Placement(True, "r1"), "n1", ("n1", "n2"))
    assert (found.level, "a remote node" in found.found) == ("failure", True)
    assert judge_chance("eip", Placement(True, "n2"), "n1", ("n1", "n2")).level == "ok"


@pytest.mark.parametrize(
    ("chance", "level", "says"),
    [
        (Placement(True, "n2"), "ok", "now it would go to n2"),
        (Placement(False, "n3", "banned"), "failure", "n1 cannot take eip over: banned"),
        (Placement(True, "", "banned"), "failure", "no node would take eip over now: banned"),
        (Placement(True, None, "votes"), "warning", "where it would go now is not known: votes"),
        (
            Placement(None, "n2", "why"),
            "warning",
            "nobody knows whether n1 could take eip over: why",
        ),
        (Placement(), "warning", "nobody knows"),
    ],
)
def test_the_schedulers_word_and_what_it_does_not_say(
    chance: Placement, level: str, says: str
) -> None:
    found = judge_chance("eip", chance, "n1", ("n1", "n2"))
    assert found.level == level
    assert says in found.found
