"""Reports that come by the function's URL: who may send them, and what they are answered."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import pytest
from eip_agent.calls.aws import FUNCTION_SECONDS, Clock, Credentials, Endpoint
from eip_agent.calls.channel import ExchangeError
from eip_agent.calls.errors import ErrorCode
from eip_agent.calls.exchange import Exchange, status_in
from eip_agent.settings import Settings
from eip_contract.report import NodeReport
from eip_contract.state import ClusterStatus, read_status
from support.cluster_driver import Cluster
from support.invocations import lines, metrics

from lab.embedded.runtime import Invocation


class Keys:
    """The credentials of one principal of the embedded AWS."""

    def __init__(self, cluster: Cluster, principal: str) -> None:
        self._keys = Credentials(*cluster.aws.credentials(principal))

    def current(self) -> Credentials:
        return self._keys


def settings(cluster: Cluster) -> Settings:
    url = cluster.aws.outputs["FunctionUrl"]
    return Settings(region=cluster.aws.region, function_url=url)


def call(cluster: Cluster, body: Mapping[str, Any], principal: str) -> dict[str, Any]:
    endpoint = Endpoint("lambda", "", settings(cluster), Keys(cluster, principal), Clock())
    return endpoint.call("", body)


def tell(cluster: Cluster, report: NodeReport) -> ClusterStatus:
    """As the agent does it; gives the state that it is answered."""
    node = next(n for n in cluster.world.nodes.values() if n.instance_id == report.instance_id)
    exchange = Exchange(settings(cluster), Keys(cluster, node.principal), Clock())
    status = exchange.call_function(report)
    assert status is not None
    return status


def last(cluster: Cluster) -> Invocation:
    return cluster.aws.functions.invocations[-1]


def test_the_answer_is_the_state_that_the_table_has(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    answered = tell(cluster, cluster.stands_by("n2"))
    assert answered == read_status(cluster.item())
    assert answered.addresses["eip"].holder == cluster.instance("n1")


def test_a_claim_is_answered_with_its_grant_while_eventbridge_is_dead(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    cluster.aws.faults.set("blackhole", service="events")
    tell(cluster, cluster.report("n1", cause="release", for_ms=0))
    address = tell(cluster, cluster.claims("n2", lost=())).addresses["eip"]
    assert (address.holder, address.phase) == (cluster.instance("n2"), "settled")
    assert cluster.world.holder() == "n2"


def test_the_node_waits_for_the_answer_as_long_as_the_function_may_wait_for_ec2(
    cluster: Cluster,
) -> None:
    assert (
        int(cluster.aws.stack.resources["ArbitrationUrgent"].properties["Timeout"])
        == FUNCTION_SECONDS
    )
    cluster.settle_on_n1()
    cluster.aws.faults.set("slow", operation="AssociateAddress", seconds=2)
    tell(cluster, cluster.report("n1", cause="release", for_ms=0))
    assert tell(cluster, cluster.claims("n2", lost=())).addresses["eip"].phase == "settled"


def test_a_report_that_came_by_eventbridge_before_is_answered_too(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    report = cluster.stands_by("n2")
    cluster.say(report)
    before = cluster.table()
    assert tell(cluster, report) == read_status(cluster.item())
    assert cluster.table() == before
    (line,) = lines(last(cluster))
    assert (line["level"], line["reason"]) == ("INFO", "duplicate")
    assert metrics(last(cluster)) == [("RejectedReports", "Reason", "duplicate", 1)]


@pytest.mark.parametrize("principal", ["n1", "operator"])
def test_nobody_speaks_for_a_node_but_itself(cluster: Cluster, principal: str) -> None:
    cluster.settle_on_n1()
    before = cluster.table()
    forged = cluster.claims("n2", for_ms=60_000)
    with pytest.raises(ExchangeError, match="identity") as refused:
        call(cluster, forged.to_detail(), principal)
    assert refused.value.kind == "refused"
    assert cluster.table() == before
    assert ("RejectedReports", "Stack", "eip-arbiter", 1) in metrics(last(cluster))


@pytest.mark.parametrize(
    "body",
    [
        {},
        {"schema_version": 1},
        {"schema_version": 2},
        {"schema_version": 3},
        {"schema_version": 99},
    ],
)
def test_what_is_no_report_is_refused_with_its_reason(
    cluster: Cluster, body: dict[str, Any]
) -> None:
    cluster.settle_on_n1()
    before = cluster.table()
    with pytest.raises(ExchangeError, match=r"malformed|schema_version"):
        call(cluster, body, "n1")
    assert cluster.table() == before


def test_an_old_report_is_refused_by_the_url_as_by_the_bus(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    cluster.say(cluster.stands_by("n2", incarnation=3, seq=7))
    with pytest.raises(ExchangeError, match=r"stale .* is not newer than 3\.7") as refused:
        call(cluster, cluster.claims("n2", incarnation=2, seq=99).to_detail(), "n2")
    assert refused.value.code is ErrorCode.REPORT_SUPERSEDED


def test_an_agent_reads_no_state_in_an_answer_without_one() -> None:
    assert status_in({}) is None


def test_an_instance_of_another_account_is_nobody(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    report = replace(cluster.claims("n2"), seq=900)
    session = cluster.aws.sessions["n2"]
    event = {
        "requestContext": {
            "authorizer": {"iam": {"userArn": f"arn:aws:sts::999999999999:assumed-role/{session}"}},
            "timeEpoch": 1,
        },
        "body": "{}",
    }
    answer = cluster.aws.invoke("Arbitration", event).result
    assert (answer["statusCode"], "identity" in answer["body"]) == (400, True)
    assert cluster.snapshot.nodes[report.instance_id].report.seq < 900  # type: ignore[union-attr]
