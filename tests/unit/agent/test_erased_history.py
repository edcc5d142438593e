"""A refresh of a running service is not an outage, and does not hide one."""

from __future__ import annotations

import pytest
from eip_agent.pacemaker.cib import parse_xml
from eip_agent.pacemaker.erased_history import ErasedHistoryDetector, find_nodes_without_history
from eip_contract.service import ServiceInstance, ServiceStatus

RUNNING = ServiceStatus((ServiceInstance("n1"),))
STOPPED = ServiceStatus((ServiceInstance("n1", "stopped", "app"),))


@pytest.mark.parametrize(
    ("before", "without_history", "expected"),
    [(RUNNING, ["n1"], "unknown"), (RUNNING, ["n2"], "stopped"), (STOPPED, ["n1"], "stopped")],
    ids=["refresh", "recorded stop", "cleanup during an outage"],
)
def test_only_a_running_service_is_briefly_unknown_after_losing_its_history(
    before: ServiceStatus, without_history: list[str], expected: str
) -> None:
    detector = ErasedHistoryDetector()
    detector.update(before, (), 0)
    polls = [detector.update(STOPPED, without_history, now) for now in (10, 11, 20)]
    assert [each.get_instance("n1", "eip").state for each in polls] == [
        expected,
        expected,
        "stopped",
    ]


def test_pending_operation_is_no_history() -> None:
    nodes = "".join(
        f'<node name="{node}"><resource_history id="app"><operation_history call="{call}"/>'
        "</resource_history></node>"
        for node, call in (("n1", 7), ("n2", -1))
    )
    status = parse_xml(f"<result><node_history>{nodes}</node_history></result>", "crm_mon")
    assert find_nodes_without_history(status, ["app"], ["n1", "n2", "n3"]) == {"n2", "n3"}
