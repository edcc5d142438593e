"""What `test_function_url.py` shares with other tests."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from eip_agent.aws.arbiter_client import AwsArbiterClient
from eip_agent.aws.client import AwsClock, Credentials, ServiceClient
from eip_agent.aws.imds import Identity
from eip_agent.config import Settings
from eip_contract.report import NodeReport
from eip_contract.state import ClusterState

from tests.support.cluster_driver import Cluster


class Keys:
    """The credentials of one principal in the AWS emulator."""

    def __init__(self, cluster: Cluster, principal: str) -> None:
        self._keys = Credentials(*cluster.aws.credentials(principal))

    def current(self) -> Credentials:
        return self._keys


def settings(cluster: Cluster) -> Settings:
    url = cluster.aws.outputs["FunctionUrl"]
    return Settings(region=cluster.aws.region, function_url=url)


def call_url(cluster: Cluster, body: Mapping[str, Any], principal: str) -> dict[str, Any]:
    endpoint = ServiceClient("lambda", "", settings(cluster), Keys(cluster, principal), AwsClock())
    return endpoint.call("", body)


def send_report(cluster: Cluster, report: NodeReport) -> ClusterState:
    """Send a report as the agent does, and return the cluster status from the response."""
    node = next(n for n in cluster.world.nodes.values() if n.instance_id == report.instance_id)
    aws = cluster.aws
    identity = Identity(node.instance_id, aws.region, aws.account_id, "aws", "amazonaws.com")
    exchange = AwsArbiterClient(
        settings(cluster), identity, Keys(cluster, node.principal), AwsClock()
    )
    status = exchange.call_function(report)
    assert status is not None
    return status
