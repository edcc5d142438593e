"""Tests for the outcome and progress that the response to a failover request reports."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_contract.report import NodeReport, RequestProgress, RequestState

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.stack_fixtures import needs_dynamodb

pytestmark = pytest.mark.usefixtures("each_store")

SendRequest = Callable[..., str]


@pytest.fixture
def send_request(cluster: Cluster, local: LocalArbiter) -> SendRequest:
    """Return a function that sends failover request ops-1 and returns its outcome and message.

    Each time the API function sleeps, one of the given reports arrives.
    """
    local.settle_on_n1(cluster)
    request = {"action": "failover", "cluster": cluster.id, "target": "n2"}

    def invoke(*reports: NodeReport) -> str:
        queued = list(reports)

        def sleep(_seconds: float) -> None:
            local.wait(1)
            if queued:
                local.deliver(queued.pop(0), after_seconds=0)

        return "{outcome}: {message}".format(**local.dispatch(request, "ops-1", sleep=sleep))

    return invoke


def test_completed_request_names_the_active_node_and_repeats_its_response(
    cluster: Cluster, send_request: SendRequest
) -> None:
    response = send_request(
        cluster.stands_by("n1"), cluster.claims("n2", lost=()), cluster.completes("n2")
    )
    assert response == f"moved: served by n2 after 3.0 s; {cluster.public_ip} (eip) is on n2"
    assert send_request() == response


@pytest.mark.slow_after_first
@pytest.mark.parametrize(
    ("state", "expected"),
    [
        ("seen", "accepted: n2 is waiting until Pacemaker is ready to move eip; "),
        ("moving", "accepted: Pacemaker is moving the service to n2: eip is started on n1 and "),
        ("failed", "ended: n2 did not take over: its agent reports “a ban”; "),
    ],
)
def test_response_shows_the_progress_that_the_target_reports(
    cluster: Cluster, send_request: SendRequest, state: str, expected: str
) -> None:
    assert send_request(
        cluster.stands_by("n2", request=RequestProgress("ops-1", RequestState(state), "a ban"))
    ).startswith(expected)


def test_request_is_accepted_and_then_ends_when_no_node_reports(
    send_request: SendRequest, local: LocalArbiter
) -> None:
    started_ms = local.now_ms
    assert send_request().startswith("accepted: n2 has not seen the request yet")
    assert local.now_ms - started_ms == 15_000
    assert send_request().startswith("ended: n2 stopped reporting")


@pytest.mark.parametrize(
    ("request_", "reason"),
    [
        ({"action": "cancel"}, "it was canceled"),
        ({"action": "failover", "target": "n1"}, "it was replaced by o"),
    ],
)
def test_response_names_the_operator_who_canceled_or_replaced_the_request(
    cluster: Cluster,
    local: LocalArbiter,
    send_request: SendRequest,
    request_: dict[str, Any],
    reason: str,
) -> None:
    local.request_failover(cluster)
    local.call_api({"cluster": cluster.id, "by": "bob", **request_}, "o")
    assert send_request().startswith(f"ended: {reason} (by bob)")


@needs_dynamodb
def test_outcome_is_unknown_when_the_history_cannot_be_read(
    cluster: Cluster, local: LocalArbiter, send_request: SendRequest
) -> None:
    local.switch_over(cluster)
    cluster.aws.faults.set("throttle", service="dynamodb", operation="Query")
    assert send_request().startswith("unknown: the request has ended")
    assert cluster.call_api("history")["outcome"] == "refused"


def test_request_reports_an_address_that_was_removed_concurrently(
    cluster: Cluster,
    local: LocalArbiter,
    send_request: SendRequest,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    removed = replace(cluster.snapshot, addresses={})
    monkeypatch.setattr(type(local.arbiter), "reconcile_after_command", lambda *_: removed)
    assert send_request().endswith("eip has no address")
