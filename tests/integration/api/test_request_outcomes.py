"""The invoke of an order says who serves, why not, or what Pacemaker is doing."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_contract.report import NodeReport, RequestProgress
from support.cluster_driver import Cluster
from support.local_arbiter import Local

pytestmark = pytest.mark.long

Ask = Callable[..., str]


@pytest.fixture
def ask(cluster: Cluster, local: Local) -> Ask:
    """Gives order ops-1, and its outcome; each of these reports comes while the function sleeps."""
    local.settle_on_n1(cluster)
    request = {"action": "failover", "cluster": cluster.id, "target": "n2"}

    def invoke(*reports: NodeReport) -> str:
        coming = list(reports)

        def sleep(_seconds: float) -> None:
            local.wait(1)
            if coming:
                local.hear(coming.pop(0), after_seconds=0)

        return "{outcome}: {message}".format(**local.dispatch(request, "ops-1", sleep=sleep))

    return invoke


def test_who_serves_and_the_same_when_asked_again(cluster: Cluster, ask: Ask) -> None:
    said = ask(cluster.stands_by("n1"), cluster.claims("n2", lost=()), cluster.runs("n2"))
    assert said == f"moved: served by n2 after 3.0 s; {cluster.public_ip} (eip) is on n2"
    assert ask() == said


@pytest.mark.parametrize(
    ("state", "said"),
    [
        ("seen", "accepted: n2 is checking with Pacemaker whether it can run eip; "),
        ("moving", "accepted: Pacemaker is moving the service to n2: eip is started on n1 and "),
        ("failed", "ended: n2 did not take over: its agent reports “a ban”; "),
    ],
)
def test_what_the_target_says(cluster: Cluster, ask: Ask, state: str, said: str) -> None:
    assert ask(
        cluster.stands_by("n2", request=RequestProgress("ops-1", state, "a ban"))
    ).startswith(said)


def test_while_all_nodes_are_silent(ask: Ask, local: Local) -> None:
    began_ms = local.now_ms
    assert ask().startswith("accepted: n2 has not seen the request yet")
    assert local.now_ms - began_ms == 15_000
    assert ask().startswith("ended: n2 stopped reporting")


@pytest.mark.parametrize(
    ("request_", "why"),
    [
        ({"action": "cancel"}, "it was canceled"),
        ({"action": "failover", "target": "n1"}, "it was replaced by o"),
    ],
)
def test_what_another_operator_did(
    cluster: Cluster, local: Local, ask: Ask, request_: dict[str, Any], why: str
) -> None:
    local.order(cluster)
    local.operate({"cluster": cluster.id, "by": "bob", **request_}, "o")
    assert ask().startswith(f"ended: {why} (by bob)")


def test_without_the_history_it_is_unknown(cluster: Cluster, local: Local, ask: Ask) -> None:
    local.switch_over(cluster)
    cluster.aws.faults.set("throttle", service="dynamodb", operation="Query")
    assert ask().startswith("unknown: the failover request has ended")
    assert cluster.operate("history")["outcome"] == "refused"


def test_request_reports_an_address_that_was_removed_concurrently(
    cluster: Cluster, local: Local, ask: Ask, monkeypatch: pytest.MonkeyPatch
) -> None:
    removed = replace(cluster.snapshot, addresses={})
    monkeypatch.setattr(type(local.arbiter), "reconcile_after_command", lambda *_: removed)
    assert ask().endswith("eip has no address")
