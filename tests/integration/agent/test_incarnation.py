"""How the agent numbers its reports if its clock is wrong or the arbiter has a higher number."""

from __future__ import annotations

import dataclasses
import time
from typing import TYPE_CHECKING, Any

import pytest
from eip_agent.tools.doctor.node import check_agent
from eip_agent.tools.status import format_status
from eip_contract.state import NodeStatus
from eip_contract.validation import MAX_COUNTER

from tests.support.agent.builders import ME, status
from tests.support.agent.fake_node import FakeNode, wait_until
from tests.support.agent.records import update_store
from tests.unit.agent.test_reporter import Node

if TYPE_CHECKING:
    from pathlib import Path

DAY = 86_400


def build_status_with_report(incarnation: int, seq: int) -> Any:
    """Return a status in which the arbiter has stored this report number for the local node."""
    base_status = status(ME)
    return dataclasses.replace(
        base_status, nodes={**base_status.nodes, ME: NodeStatus("n1", (incarnation, seq))}
    )


def test_incarnation_advances_past_a_higher_stored_report_number(tmp_path: Path) -> None:
    node = Node(tmp_path)
    assert node.report().incarnation == 1
    first = node.report(arbiter__status=build_status_with_report(8, 4), arbiter__read_at=1.0)
    assert (first.incarnation, first.seq) == (9, 0)
    assert node.reporter.conflicting_report == "8.4"
    assert node.reporter.next_report_number == (9, 1)
    node.report(arbiter__status=build_status_with_report(9, 0), arbiter__read_at=2.0)
    assert node.reporter.next_report_number == (9, 1), "the agent's own report is no conflict"


def test_new_agent_skips_past_the_stored_incarnation_before_it_reports(tmp_path: Path) -> None:
    """The arbiter would reject a report whose (incarnation, seq) is below the stored one."""
    node = Node(tmp_path)
    update_store(node.store, arbiter__status=build_status_with_report(incarnation=8, seq=4))
    incarnation, seq = node.reporter.next_report_number
    assert (incarnation, seq) == (9, 0)


def test_incarnation_is_unchanged_if_the_stored_incarnation_is_the_maximum(tmp_path: Path) -> None:
    node = Node(tmp_path)
    assert node.report(arbiter__status=build_status_with_report(MAX_COUNTER, 4)).incarnation == 1


def test_conflicting_report_appears_in_status_doctor_and_log(node: FakeNode) -> None:
    node.start()
    initial = node.region.reports[-1].incarnation
    node.region.stored_report_number = (initial + 50, 7)
    wait_until(lambda: node.region.reports[-1].incarnation == initial + 51, "the incarnation rises")
    node.region.stored_report_number = None
    response = node.status()
    conflict = f"{initial + 50}.7"
    assert response["conflicting_report"] == conflict
    assert conflict in format_status(response, 0)
    (finding,) = [f for f in check_agent(response) if conflict in f.message]
    assert finding.level == "warning"
    assert "a newer report for this node" in node.log()


@pytest.mark.parametrize("days", [-30, 30])
def test_incarnation_uses_the_imds_clock_if_the_local_clock_is_wrong(
    node: FakeNode, days: int
) -> None:
    node.region.clock_offset_seconds, node.region.aws_sends_date = days * DAY, False
    node.start()
    assert abs(node.region.reports[-1].incarnation - time.time() - days * DAY) < 60


def test_incarnation_uses_the_aws_clock_if_imds_sends_no_date(node: FakeNode) -> None:
    node.region.clock_offset_seconds = 30 * DAY
    node.region.metadata_sends_date = False
    node.start()
    assert abs(node.region.reports[-1].incarnation - time.time() - 30 * DAY) < 60
