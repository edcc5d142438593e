"""The attribute by which a node that was refused the third vote stops everything."""

from __future__ import annotations

from typing import Any

from eip_agent.config import Settings
from eip_agent.pacemaker.actions import NodeAttribute
from eip_agent.state import ArbiterView, CallErrors, ClusterView, Membership, NodeState, QuorumVote
from eip_contract.vote import REFUSED

Look = tuple[float, dict[str, Any]]


def written(*looks: Look) -> list[str]:
    """The values that a node writes, which looks at these times and is heard unless said.

    The fake Pacemaker shows the last one, unless a look says what it `shows`.
    """
    values, facts = ["i-1@earlier"], dict[str, Any]()

    def attrd_updater(arguments: list[str]) -> str:
        assert arguments[:3] == ["--name", "eip-arbiter-instance", "--update"], "there is only one"
        values.extend([] if "trouble" in facts else arguments[3:])
        return str(facts.get("trouble", ""))

    def cibadmin(arguments: list[str]) -> str:
        assert "//transient_attributes[not(@id)]" in arguments
        values.insert(1, "repair")
        return ""

    introduction = NodeAttribute(Settings(), attrd_updater, cibadmin)
    for now, facts in looks:
        shown = facts.get("shows", values[-1])
        view = ClusterView(
            facts.get("state", "online"),
            membership=Membership(
                instance_ids=("i-1",) if shown.startswith("i-1") else (),
                reporting=frozenset(["n1"] if shown and not shown.endswith("-unheard") else []),
            ),
        )
        heard = {"i-1": facts.get("heard_at", now)}
        snapshot = NodeState(
            "n1",
            "i-1",
            now,
            view,
            arbiter=ArbiterView(report_seen_at=heard),
            quorum_vote=QuorumVote(state=facts.get("vote", "")),
            errors=CallErrors(cluster_poll=facts.get("cluster_error", "")),
        )
        introduction.step(snapshot)
    return values[1:]


def test_without_the_third_vote_nothing_more_is_written() -> None:
    assert written((0, {}), (100, {})) == []


def test_the_ban_is_lifted_at_the_heal_and_once_more_after_the_join() -> None:
    cut: list[Look] = [(0, {"vote": REFUSED}), (40, {"vote": REFUSED}), (41, {"state": "pending"})]
    heal: list[Look] = [(55, {}), (56, {}), (66, {"state": "pending"}), (68, {}), (199, {})]
    assert written(*cut, *heal) == ["outvoted", "i-1@55", "i-1@68"]


def test_a_ban_that_could_not_be_written_is_tried_at_the_next_look() -> None:
    assert written((0, {"vote": REFUSED, "trouble": "busy"}), (1, {"vote": REFUSED})) == [
        "outvoted"
    ]


def test_a_refusal_ends_when_the_arbiter_no_longer_hears_the_node() -> None:
    unheard = {"vote": REFUSED, "heard_at": 0}
    assert written((0, {"vote": REFUSED}), (20, unheard)) == ["outvoted", "i-1@20-unheard"]


def test_a_ban_that_an_earlier_agent_left_is_lifted() -> None:
    assert written((0, {"shows": "outvoted"}), (1, {})) == ["i-1@0"]


def test_the_cib_is_repaired_only_where_pacemaker_was_hidden_and_then_shows_no_attribute() -> None:
    hidden: Look = (0, {"cluster_error": "denied"})
    assert written(hidden, (1, {"shows": ""}), (2, {"shows": ""})) == ["repair", "i-1@1"]
    assert written(hidden, (1, {})) == []
    assert written((1, {"shows": ""})) == ["i-1@1"]


def test_nothing_is_written_to_a_pacemaker_that_cannot_be_read() -> None:
    assert written((0, {"vote": REFUSED}), (5, {"state": "unknown"})) == ["outvoted"]
