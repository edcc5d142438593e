"""Tests that the old node's last report explains a move in the notification and the history."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock

import pytest
from eip_contract.report import NodeState

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("node_state", "failed_resource", "reason"),
    [
        ("online", "", "n1 is not running the resource"),
        ("online", "nginx", "Pacemaker has recorded a failure of nginx there"),
        ("standby", "nginx", "n1 is in standby mode"),
        ("offline", "", "n1 is not running Corosync"),
    ],
)
def test_move_names_what_the_old_node_has_reported(
    cluster: Cluster, local: LocalArbiter, node_state: str, failed_resource: str, reason: str
) -> None:
    local.settle_on_n1(cluster)
    notifier = Mock()
    local.arbiter = replace(local.arbiter, notifier=notifier)

    release = cluster.report("n1", failed_resource=failed_resource)
    local.deliver(replace(release, pacemaker_state=NodeState(node_state)))
    local.deliver(cluster.claims("n2", lost=()))

    assert reason in notifier.enqueue.call_args.args[0].detail["details"]
    assert reason in local.query("history", cluster)["entries"][0]["message"]
