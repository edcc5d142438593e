"""Tests for the status response of a running agent."""

from __future__ import annotations

from eip_agent.tools.doctor.node import check_agent
from eip_agent.tools.status import format_status, list_problems
from eip_contract.report import SCHEMA_VERSION

from tests.support.agent.fake_node import ME, FakeNode, wait_until


def test_status_has_the_last_accepted_report_and_the_failure_duration(node: FakeNode) -> None:
    node.start()
    wait_until(lambda: node.status()["last_sent"], "a report is accepted")
    before = node.run_status_command()
    assert before["last_sent"]["seq"] <= before["report"]["seq"]
    assert before["duration_seconds"]["publishing"] is None
    node.region.behavior = "reject"
    wait_until(lambda: node.status()["publishing"] != "ok", "a report is rejected")
    wait_until(
        lambda: node.status()["report"]["seq"] > node.status()["last_sent"]["seq"],
        "the agent builds a newer report",
    )
    after = node.status()
    assert after["duration_seconds"]["publishing"] >= 0
    output = format_status(after, 0)
    assert output.splitlines()[1].startswith(
        "problems     cannot send reports to EventBridge (for "
    )
    assert (
        f"last sent    report {after['last_sent']['incarnation']}.{after['last_sent']['seq']}"
        in output
    )


def test_status_shows_an_untagged_instance_as_unregistered(node: FakeNode) -> None:
    node.region.untagged = True
    node.start()
    wait_until(lambda: node.status()["duration_seconds"]["unregistered"], "the state was read")
    response = node.status()
    after_grace_period = {
        **response,
        "duration_seconds": {**response["duration_seconds"], "unregistered": 60.0},
    }
    first_problem = format_status(after_grace_period, 0).splitlines()[1]
    assert "not registered with the arbiter (for 60 s)" in first_problem
    assert "eip-arbiter:cluster tag" in first_problem


def test_status_shows_an_unwritable_state_directory_until_it_is_fixed(node: FakeNode) -> None:
    state_path = node.folder / "state"
    state_path.touch()
    node.shorten_delay("arbiter", "_CACHE_POLL_SECONDS", 0.2)
    node.start()
    wait_until(lambda: node.status()["cache_writes"] != "ok", "a cache write fails")
    assert "cannot write to the state directory: " in format_status(node.status(), 0)
    state_path.unlink()
    state_path.mkdir()
    wait_until(lambda: node.status()["cache_writes"] == "ok", "a cache write succeeds")


def test_state_with_another_schema_version_is_an_error_in_log_and_status(node: FakeNode) -> None:
    node.region.schema_version = SCHEMA_VERSION + 1
    node.region.grant(ME)
    node.start()
    error = f"has schema version {SCHEMA_VERSION + 1}, but version {SCHEMA_VERSION} is required"
    wait_until(lambda: error in node.log(), "the error is logged")
    response = node.status()
    assert response["addresses"] == {}
    assert error in list_problems(response)[0]
    assert any(each.level == "failure" and error in each.message for each in check_agent(response))


def test_status_shows_that_the_arbiter_does_not_accept_reports(node: FakeNode) -> None:
    node.start()
    wait_until(lambda: node.status()["duration_seconds"]["unaccepted"], "a report is seen")
    response = node.status()
    assert not any("not accepting" in problem for problem in list_problems(response))
    response["duration_seconds"]["unaccepted"] = 60.0
    problem = "the arbiter is not accepting this node's reports (for 60 s): "
    assert list_problems(response)[0] == f"{problem}see the arbitration function's log"
    response["error_codes"]["function_url"] = "report_rejected"
    response["transports"]["function_url"] = "the arbiter's reason"
    assert list_problems(response)[0] == f"{problem}the arbiter's reason"
