"""Tests the comparison of Corosync's node list with the arbiter's nodes."""

from __future__ import annotations

from unittest.mock import Mock

import pytest
from eip_agent.node_state import NodeState
from eip_agent.pacemaker.corosync import find_unconfigured
from eip_agent.system import CommandResult
from eip_contract.state import ClusterStatus, NodeStatus

from tests.support.agent.builders import ME, PEER, failed_start_state, with_view

ONE = "nodelist.node.0.nodeid (u32) = 1\n"
TWO = f"{ONE}nodelist.node.1.nodeid (u32) = 2\n"


def build_state(peer_name: str, *present: str) -> NodeState:
    nodes = {ME: NodeStatus("n1"), PEER: NodeStatus(peer_name)}
    view = with_view(membership__instance_ids=present, membership__node_ids={"n1": 1, "n2": 2})
    state = failed_start_state(0.0, arbiter__status=ClusterStatus(1, {}, nodes))
    return state.replace(pacemaker=view)


@pytest.mark.parametrize(
    ("peer_name", "status", "output", "expected"),
    [
        pytest.param("n2", 0, ONE, (PEER,), id="removed"),
        pytest.param("n1", 0, ONE, (PEER,), id="replaced under the same name"),
        pytest.param("n2", 0, f"{ONE}nodelist.node.0.name (str) = a", (PEER,), id="other names"),
        pytest.param("n2", 0, TWO, (), id="only offline"),
        pytest.param("ip-10-0-0-2", 0, TWO, (), id="reports its host name"),
        pytest.param("n2", 0, TWO.replace("= 2", "= 7"), (), id="ID unknown to Pacemaker"),
        pytest.param("n2", 0, f"{ONE}nodelist.node.1.name (str) = n2", (), id="entry without ID"),
        pytest.param("n2", 0, "", (), id="no list"),
        pytest.param("n2", None, ONE, (), id="timed out"),
    ],
)
def test_absent_instance_is_unconfigured_only_if_the_node_list_proves_it(
    peer_name: str, status: int | None, output: str, expected: tuple[str, ...]
) -> None:
    system = Mock(run=Mock(return_value=CommandResult("corosync-cmapctl", status, output)))
    assert find_unconfigured(build_state(peer_name, ME), system) == expected


def test_node_list_is_not_read_while_all_instances_are_present() -> None:
    system = Mock()
    assert find_unconfigured(build_state("n2", ME, PEER), system) == ()
    system.run.assert_not_called()
