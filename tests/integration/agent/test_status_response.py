"""What the running agent tells of itself: what was taken of it, and since when what is wrong."""

from __future__ import annotations

import pytest
from eip_agent.tools.status import status_page
from support.agent.fake_node import FakeNode, wait_until

pytestmark = pytest.mark.long


def test_an_agent_tells_what_was_taken_and_since_when_it_fails(node: FakeNode) -> None:
    node.start()
    wait_until(lambda: node.status()["last_sent"], "a report is taken")
    before = node.status()
    assert before["last_sent"]["seq"] <= before["report"]["seq"]
    assert before["duration_seconds"]["publishing"] is None
    node.region.behavior = "reject"
    wait_until(lambda: node.status()["publishing"] != "ok", "EventBridge refuses")
    wait_until(
        lambda: node.status()["report"]["seq"] > node.status()["last_sent"]["seq"], "it composes on"
    )
    after = node.status()
    assert after["duration_seconds"]["publishing"] >= 0
    page = status_page(after, 0)
    assert page.splitlines()[1].startswith("problems     EventBridge accepts no reports (for ")
    assert (
        f"last sent    report {after['last_sent']['incarnation']}.{after['last_sent']['seq']}"
        in page
    )


def test_an_instance_that_nobody_takes_in_is_told_as_that(node: FakeNode) -> None:
    node.region.untagged = True
    node.start()
    wait_until(lambda: node.status()["duration_seconds"]["unregistered"], "the state was read")
    said = node.status()
    late = {**said, "duration_seconds": {**said["duration_seconds"], "unregistered": 60.0}}
    first = status_page(late, 0).splitlines()[1]
    assert "look at the instance's tag eip-arbiter:cluster (for 60 s)" in first


def test_a_state_folder_that_cannot_be_written_is_told_until_it_can(node: FakeNode) -> None:
    in_the_way = node.folder / "state"
    in_the_way.touch()
    node.start()
    wait_until(lambda: node.status()["cache_writes"] != "ok", "it tried")
    assert "the state folder cannot be written: " in status_page(node.status(), 0)
    in_the_way.unlink()
    in_the_way.mkdir()
    wait_until(lambda: node.status()["cache_writes"] == "ok", "it tries again")
