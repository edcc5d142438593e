"""Which number this agent's reports have, where clocks or the table are ahead of it."""

from __future__ import annotations

import dataclasses
import time
from typing import TYPE_CHECKING, Any

import pytest
from eip_agent.tools.doctor.node import check_agent
from eip_agent.tools.status import format_status
from eip_contract.state import NodeStatus
from eip_contract.validation import MAX_COUNTER
from support.agent.fake_node import FakeNode, wait_until
from support.agent.records import update_store
from unit.agent.test_report_fields import ME, status
from unit.agent.test_reporter import Node

if TYPE_CHECKING:
    from pathlib import Path

DAY = 86_400


def ahead(incarnation: int, seq: int) -> Any:
    found = status(ME)
    return dataclasses.replace(
        found, nodes={**found.nodes, ME: NodeStatus("n1", (incarnation, seq))}
    )


def test_an_agent_that_the_table_is_ahead_of_goes_on_above_it(tmp_path: Path) -> None:
    node = Node(tmp_path)
    assert node.report().incarnation == 1
    first = node.report(arbiter__status=ahead(8, 4), arbiter__read_at=1.0)
    assert (first.incarnation, first.seq) == (9, 0)
    assert node.reporter.conflicting_report == "8.4"
    assert node.reporter.next_report_number == (9, 1)
    node.report(arbiter__status=ahead(9, 0), arbiter__read_at=2.0)
    assert node.reporter.next_report_number == (9, 1), "its own report is not ahead of it"


def test_a_start_is_numbered_above_the_table_from_its_first_claim_on(tmp_path: Path) -> None:
    node = Node(tmp_path)
    update_store(node.board, arbiter__status=ahead(8, 4))
    assert node.reporter.next_report_number == (9, 0)


def test_nothing_is_above_the_last_number(tmp_path: Path) -> None:
    node = Node(tmp_path)
    assert node.report(arbiter__status=ahead(MAX_COUNTER, 4)).incarnation == 1


def test_the_agent_and_its_doctor_say_that_the_table_was_ahead(node: FakeNode) -> None:
    node.start()
    mine = node.region.reports[-1].incarnation
    node.region.stored_report_number = (mine + 50, 7)
    wait_until(lambda: node.region.reports[-1].incarnation == mine + 51, "it goes on above that")
    node.region.stored_report_number = None
    answer = node.status()
    passed = f"{mine + 50}.7"
    assert answer["conflicting_report"] == passed
    assert passed in format_status(answer, 0)
    (told,) = [f for f in check_agent(answer) if passed in f.message]
    assert told.level == "warning"
    assert "a newer report for this node" in node.log()


@pytest.mark.parametrize("days", [-30, 30])
def test_a_machine_clock_that_is_days_off_does_not_choose_the_incarnation(
    node: FakeNode, days: int
) -> None:
    node.region.clock_offset_seconds, node.region.aws_sends_date = days * DAY, False
    node.start()
    assert abs(node.region.reports[-1].incarnation - time.time() - days * DAY) < 60


def test_without_a_date_of_the_metadata_service_awss_counts(node: FakeNode) -> None:
    node.region.clock_offset_seconds = 30 * DAY
    node.region.metadata_sends_date = False
    node.start()
    assert abs(node.region.reports[-1].incarnation - time.time() - 30 * DAY) < 60
