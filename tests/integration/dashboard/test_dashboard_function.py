"""The widget at the real function: what it reads, what that costs, and that its buttons work."""

from __future__ import annotations

import collections
import json
import re
from typing import Any

import pytest
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.dashboard.pages import DESCRIPTION, Dashboard
from eip_arbiter.health.models import WARNING, AlertState, CheckResult, Ec2Findings, Problem
from support.cluster_driver import Cluster
from support.fleet import fleet
from support.local_arbiter import Local

from lab.embedded.cloud import EmbeddedAws
from lab.widget_page import ACTION, cleaned

pytestmark = pytest.mark.long

HOSTILE = "<img src=x onerror=alert(1)>&amp;\"'"


def widget(cluster: Cluster, /, **event: Any) -> str:
    invocation = cluster.aws.invoke("Dashboard", {"cluster": cluster.id, **event})
    assert invocation.error is None, invocation.error
    assert isinstance(invocation.result, str)
    return invocation.result


@pytest.fixture
def calm(cluster: Cluster) -> Cluster:
    cluster.settle_on_n1()
    cluster.say(cluster.runs("n1"))
    cluster.say(cluster.stands_by("n2"))
    return cluster


def shown(board: Dashboard, cluster: Cluster) -> str:
    return board.render({"cluster": cluster.id}, "arn:of:the:widget")


def test_a_clusters_page_is_four_calls_and_changes_nothing(aws: EmbeddedAws, calm: Cluster) -> None:
    widget(calm)
    before, since = calm.table(), aws.journal.now()
    page = widget(calm)
    made = [call.operation for call in calm.calls(since, "Dashboard")]
    assert made == ["BatchGetItem", "Query", "GetItem"], "it has asked EC2 for the zones before"
    assert calm.table() == before
    assert f"{calm.public_ip} is on n1" in page
    assert "Failover: would work" in page
    assert f"n1 gets {calm.public_ip} (eip) under term 1: it had no active node" in page
    zones = {node.availability_zone for node in calm.world.nodes.values()}
    assert all(zone in page for zone in zones)


def test_the_page_of_300_clusters_is_seven_calls(
    calm: Cluster, local: Local, board: Dashboard
) -> None:
    with fleet(calm, [f"c{number:03d}" for number in range(300)]):
        # A busy machine may have the client repeat a call, which is counted once here.
        local.calls.made.clear()
        page = board.render({}, "arn:of:the:widget")
    assert collections.Counter(local.calls.made) == {"GetItem": 1, "BatchGetItem": 6}
    assert "300 clusters" in page


def test_where_ec2_does_not_answer_only_the_zones_are_missing(
    aws: EmbeddedAws, calm: Cluster, local: Local, board: Dashboard
) -> None:
    local.hear(calm.runs("n1"))
    fault = aws.faults.set("error", service="ec2", operation="DescribeInstances")
    assert "zone unknown" in shown(board, calm)
    fault.clear()
    assert "zone unknown" not in shown(board, calm)


@pytest.mark.parametrize("operation", ["GetItem", "Query"])
def test_a_table_that_does_not_answer_is_said_on_the_page(
    aws: EmbeddedAws, calm: Cluster, operation: str
) -> None:
    aws.faults.set("error", service="dynamodb", operation=operation)
    assert "The state of the clusters cannot be read" in widget(calm)


def test_what_its_buttons_ask_for_is_what_the_operate_function_takes(
    aws: EmbeddedAws, calm: Cluster
) -> None:
    operate, own = (aws.functions.get(name).spec.arn for name in ("Api", "Dashboard"))
    answers = {}
    for node in cleaned(widget(calm)).root.walk():
        if node.tag != ACTION:
            continue
        request = json.loads(node.content())
        if "action" not in request:
            assert node.attributes["endpoint"] == own
            continue
        assert node.attributes["endpoint"] == operate
        # As CloudWatch does.
        payload = json.dumps({**request, "widgetContext": {"theme": "light"}})
        answers[request["action"]] = aws.functions.invoke(operate, payload.encode()).result[
            "outcome"
        ]
    assert answers == {"pause": "paused", "switchover": "accepted"}
    offered = re.findall(r'"action&quot;: &quot;(\w+)', widget(calm).replace("{&quot;", '"'))
    assert {"cancel", "resume"} <= set(offered)


def test_there_is_a_button_for_a_fit_node_only(
    cluster: Cluster, local: Local, board: Dashboard
) -> None:
    local.settle_on_n1(cluster)
    local.hear(cluster.runs("n1"))
    local.hear(cluster.stands_by("n2", lost=("n1",)))
    assert "Switch over to n2" in shown(board, cluster)
    local.wait(120)
    local.hear(cluster.stands_by("n2"))
    assert "Switch over to n2" in shown(board, cluster), "n1 has no way to AWS, and n2 sees it"
    local.hear(cluster.stands_by("n2", failing=("disk full",)))
    assert "over to n2" not in shown(board, cluster)


def test_text_from_a_node_is_shown_and_never_obeyed(calm: Cluster) -> None:
    calm.say(calm.stands_by("n2", failing=(HOSTILE,)))
    page = widget(calm)
    assert "<img" not in page
    assert "n2 is unhealthy: its agent reports “(img src=x onerror=alert(1))" in page


def test_follows_the_consoles_theme_and_answers_its_editor(calm: Cluster) -> None:
    dark = widget(calm, widgetContext={"theme": "dark"})
    assert 'class="eip dark cwdb-no-default-styles"' in dark
    contexts: list[Any] = [None, {}, {"theme": '"><script>'}, [], "dark", {"forms": {"all": [1]}}]
    for context in contexts:
        assert 'class="eip cwdb-no-default-styles"' in widget(calm, widgetContext=context)
    assert widget(calm, describe=True) == DESCRIPTION


def test_without_a_parameter_it_shows_what_the_watch_has_seen(calm: Cluster) -> None:
    with fleet(calm, []):
        assert "<h2>0 clusters</h2>" in widget(calm, cluster="")
    with fleet(calm, [calm.id]):
        assert f"<h2>{calm.id}</h2>" in widget(calm, cluster="")
    with fleet(calm, ["a", calm.id]):
        assert "<h2>2 clusters</h2>" in widget(calm, cluster="")


def test_a_failed_service_is_over_within_seconds_of_the_other_nodes_start(
    cluster: Cluster, local: Local, board: Dashboard
) -> None:
    local.settle_on_n1(cluster)
    local.hear(cluster.runs("n1", for_ms=0))
    local.hear(cluster.stands_by("n2"))
    local.hear(local.n1_dies(cluster))
    local.hear(cluster.runs("n2", for_ms=0, lost=("n1",)))
    assert cluster.holder == "n2"
    page = shown(board, cluster)
    assert f"{cluster.public_ip} is on n2" in page
    assert f"<b>{cluster.id} is at risk: n1 cannot take over.</b>" in page
    assert "DOWN" not in page


def test_repeats_what_only_ec2_could_tell_the_watch_and_since_when(
    cluster: Cluster, local: Local, board: Dashboard
) -> None:
    local.settle_on_n1(cluster)
    local.hear(cluster.runs("n1"))
    local.hear(cluster.stands_by("n2"))
    n2 = cluster.instance("n2")
    word = Ec2Findings(local.now_ms, dry_run_errors={n2: "UnauthorizedOperation"})
    known = Problem(cluster.id, n2, "node", WARNING, "", since_ms=local.now_ms - 300_000)
    memory = DynamoDbFleetStore(local.dynamodb, cluster.table_name)
    memory.save_check(cluster.id, CheckResult({"eip": word}, alerts={known.key: AlertState(known)}))
    page = shown(board, cluster)
    assert 'n2 cannot take over.</b><span class="dim"> Started 5 min ago.<' in page
    assert (
        "n2 cannot get the floating IP: an EC2 dry run failed with UnauthorizedOperation." in page
    )
