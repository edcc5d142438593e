"""Fakes of the AWS services that an agent calls. They exchange parsed values instead of HTTP."""

from __future__ import annotations

import functools
from email.utils import formatdate
from typing import TYPE_CHECKING

from eip_contract.report import NodeReport
from eip_contract.state import ClusterStatus

from tests.simulation.model.clock import EPOCH_SECONDS, Event
from tests.simulation.product import (
    FUNCTION_TIMEOUT_SECONDS,
    READ_TIMEOUT_SECONDS,
    AwsClock,
    AwsError,
    CredentialProvider,
    Credentials,
    Settings,
)

if TYPE_CHECKING:
    from tests.simulation.model.node import Node

CREDENTIALS_SECONDS = 6 * 3600


def _date_header(node: Node) -> str:
    """Return the time on AWS as a `Date` header, which has a resolution of one second."""
    return _format_date(int(node.loop.now + EPOCH_SECONDS))


@functools.cache
def _format_date(epoch_seconds: int) -> str:
    return formatdate(epoch_seconds, usegmt=True)


class FakeMetadataService:
    """The instance metadata service, which is reachable even if the other services are not."""

    def __init__(self, node: Node) -> None:
        self._node = node
        # The daemon has read the instance's identity before it creates the agent.
        self.server_date = _date_header(node)

    def public_ips(self) -> tuple[str, ...]:
        self._request()
        return self._node.metadata_ips()

    def credentials(self) -> Credentials:
        self._request()
        expires_at = int(self._node.loop.now + EPOCH_SECONDS) + CREDENTIALS_SECONDS
        return Credentials("key", "secret", "token", expires_at)

    def _request(self) -> None:
        self._node.loop.sleep(0.003)
        if self._node.region.error_rates.should_inject("metadata_error"):
            raise AwsError("timeout", "metadata")
        self.server_date = _date_header(self._node)


class FakeArbiterClient:
    """EventBridge, the function URL and DynamoDB, as one node reaches them."""

    def __init__(
        self, node: Node, settings: Settings, credentials: CredentialProvider, clock: AwsClock
    ) -> None:
        self._node, self._region = node, node.region
        self._settings, self._credentials, self._clock = settings, credentials, clock

    def put_report(self, source: str, report: NodeReport) -> None:
        assert source.endswith(self._node.instance_id), "IAM allows only the instance's own source"
        self._request("events.example", "publish_error")
        self._region.report(report)

    def call_function(self, report: NodeReport) -> ClusterStatus | None:
        assert self._settings.function_url, "the stack has no function URL"
        self._request("function.example", "url_error")
        responded, responses = Event(), list[ClusterStatus | None]()

        def respond(status: ClusterStatus | None) -> None:
            responses.append(status)
            responded.set()

        self._region.invoke_by_url(report, respond)
        if not responded.wait(READ_TIMEOUT_SECONDS + FUNCTION_TIMEOUT_SECONDS):
            raise AwsError("timeout", "function.example")
        if responses[0] is None:
            raise AwsError("http", "function.example")
        return responses[0]

    def get_status(self, *, consistent: bool) -> ClusterStatus | None:
        self._request("dynamodb.example", "dynamodb_error")
        return self._region.status(self._settings.cluster_id, consistent=consistent)

    def close_ipv4_connections(self) -> None:
        """Do nothing, because the fake keeps no connections."""

    def _request(self, host: str, fault: str) -> None:
        """Wait for one round trip, and raise `AwsError` if it fails."""
        node = self._node
        self._credentials.current()
        node.loop.sleep(node.rng.uniform(0.005, 0.03))
        if node.is_disconnected:
            node.loop.sleep(0.5 if node.rng.random() < 0.5 else 2.0)
            raise AwsError("connect", f"{host} did not accept the connection")
        self._clock.synchronize(_date_header(node))
        if self._region.error_rates.should_inject(fault):
            raise AwsError("throttled", host)
