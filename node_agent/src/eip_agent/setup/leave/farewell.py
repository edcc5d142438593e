"""Tells the arbiter that this node has left, so that its silence does not look like a failure."""

from __future__ import annotations

import time
from collections.abc import Iterable

from eip_contract.report import MIN_REPORT_INTERVAL_MS, NodeReport, NodeState, QuorumMode

from eip_agent import __version__
from eip_agent.aws.arbiter_client import AwsArbiterClient
from eip_agent.aws.http import AwsError
from eip_agent.aws.session import open_session
from eip_agent.config import Settings

_TIMEOUT_SECONDS = 10.0
_POLL_SECONDS = 0.25


def send(settings: Settings, node_name: str, externally_managed: Iterable[str]) -> None:
    """Send a last report, which claims nothing, and wait until the arbiter has stored it.

    Raises:
        AwsError: The arbiter has not stored the report in time.
    """
    _, identity, _, clock = session = open_session(settings)
    report = NodeReport(
        cluster_id=settings.cluster_id,
        instance_id=identity.instance_id,
        node_name=node_name,
        agent_version=__version__,
        incarnation=clock.now_ms() // 1000 + 1,  # This follows every report of the stopped agent.
        seq=0,
        next_report_within_ms=MIN_REPORT_INTERVAL_MS,
        pacemaker_state=NodeState.UNKNOWN,
        quorate=False,
        quorum_mode=QuorumMode.UNKNOWN,
        members=(),
        resources={},
        externally_managed=tuple(externally_managed),
        has_left=True,
    )
    client = AwsArbiterClient(*session)
    client.put_event(report)
    # `eip-arbiter leave` can follow immediately, and refuses while a node seems to report.
    deadline = time.monotonic() + _TIMEOUT_SECONDS
    while node := client.read_state().nodes.get(identity.instance_id):
        if node.report and node.report.has_left and node.report.incarnation >= report.incarnation:
            return
        if time.monotonic() >= deadline:
            raise AwsError("http", f"it has not stored the report after {_TIMEOUT_SECONDS:g} s")
        time.sleep(_POLL_SECONDS)
