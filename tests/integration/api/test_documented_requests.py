"""Tests that the requests in the API reference, sent in order, get the documented responses."""

from __future__ import annotations

import json
import re
from typing import Any

import pytest

from tests import ROOT
from tests.support.cluster_driver import Cluster
from tools.lab.mailbox import Mailbox

PAGE = ROOT / "docs/reference/api-and-metrics.md"
EXAMPLES = ROOT / "events/invoke/README.md"


def normalize(value: Any, name: str = "") -> Any:
    """Replace each value that can differ between runs with the name of its type."""
    if isinstance(value, dict):
        return {key: normalize(item, key) for key, item in value.items()}
    if isinstance(value, list):
        return [normalize(item) for item in value]
    is_stable = name in {"outcome", "rule", "from", "to", "term", "ok", "check", "kind", "request"}
    return value if is_stable else type(value).__name__


@pytest.mark.slow
def test_documented_responses_match_the_actual_responses(cluster: Cluster) -> None:
    blocks = re.findall(r"```json\n(.*?)```", EXAMPLES.read_text(), re.DOTALL)
    documents = [json.loads(block) for block in blocks]
    requests, expected_responses = documents[::2], documents[1::2]
    assert len(requests) == len(expected_responses) >= 7
    Mailbox(cluster.aws)  # `doctor` warns about a topic without a subscription.
    cluster.settle_on_n1()
    # The reports must stay valid during the functions' cold starts on a busy machine.
    cluster.send(cluster.runs("n1", for_ms=0, next_report_within_ms=30_000))
    cluster.send(cluster.stands_by("n2", next_report_within_ms=30_000))
    cluster.aws.invoke("Reconciler", {})
    for request, expected in zip(requests, expected_responses, strict=True):
        action = request["action"]
        if "cluster" in request:
            request["cluster"] = cluster.id
        if expected["outcome"] == "moved":  # Simulate that Pacemaker moved the service.
            cluster.send(cluster.stands_by(str(cluster.holder)))
            for report in (cluster.keeps_claiming, cluster.completes):
                cluster.send(report("n2", lost=()))
        response = cluster.aws.invoke("Api", request).result
        if response["outcome"] == "unknown":  # The table can time out on a busy machine, so retry.
            response = cluster.aws.invoke("Api", request).result
        assert normalize(response) == normalize(expected), action
        assert response["outcome"], action
        assert response["message"], action


def test_overview_lists_every_action(cluster: Cluster) -> None:
    error_message = cluster.call_api("none of them")["message"]
    actions = error_message.removeprefix("action is 'none of them': expected one of ").split(", ")
    overview = PAGE.read_text().partition("\n## Outcomes")[0]
    assert sorted(re.findall(r"^\[`([\w-]+)`\]", overview, re.MULTILINE)) == actions
