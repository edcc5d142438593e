"""The attribute by which a node that was refused the third vote stops everything."""

from __future__ import annotations

from typing import Any

from eip_agent.remember.sight import PacemakerView, Sight
from eip_agent.report.introduction import Introduction
from eip_agent.settings import Settings
from eip_contract.vote import REFUSED

Look = tuple[float, dict[str, Any]]


def written(*looks: Look) -> list[str]:
    """The values that a node writes, which looks at these times and is heard unless said."""
    commands: list[list[str]] = []

    def attrd_updater(arguments: list[str]) -> str:
        commands.append(arguments)
        return ""

    introduction = Introduction(Settings(), attrd_updater, lambda *_, **__: None)
    for now, facts in looks:
        view = PacemakerView(facts.get("state", "online"), outvoted=facts.get("shown", False))
        heard = {"i-1": facts.get("heard_at", now)}
        introduction.step(
            Sight("n1", "i-1", now, view, advanced_at=heard, vote=facts.get("vote", ""))
        )
    return [command[-1] for command in commands if "eip-arbiter-outvoted" in command]


def test_without_the_third_vote_nothing_is_written() -> None:
    assert written((0, {}), (100, {})) == []


def test_the_ban_is_lifted_at_the_heal_and_once_more_after_the_join() -> None:
    heal: list[Look] = [(0, {"vote": REFUSED}), (5, {"shown": True}), (6, {})]
    assert written(*heal, (16, {"state": "pending"}), (18, {}), (99, {})) == [
        "true",
        "false@5",
        "false@18",
    ]


def test_a_refusal_ends_when_the_arbiter_no_longer_hears_the_node() -> None:
    unheard = {"vote": REFUSED, "shown": True, "heard_at": 0}
    assert written((0, {"vote": REFUSED}), (20, unheard)) == ["true", "false@20"]


def test_a_ban_that_an_earlier_agent_left_is_lifted() -> None:
    assert written((0, {"shown": True})) == ["false@0"]


def test_nothing_is_written_to_a_pacemaker_that_cannot_be_read() -> None:
    """A write that an ACL denied left a broken status section, and the node could not shut down."""
    assert written((0, {"vote": REFUSED}), (5, {"state": "unknown"})) == ["true"]
