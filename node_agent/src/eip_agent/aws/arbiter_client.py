"""The client for the arbiter: two transports for reports, and the table with its decisions."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Protocol

from eip_contract.envelope import build_event_source
from eip_contract.report import DETAIL_TYPE, NodeReport
from eip_contract.state import ClusterState
from eip_contract.state_item import STATE_SORT_KEY, cluster_partition_key, parse_state_item
from eip_contract.takeovers import CHECK_SORT_KEY, Takeovers, parse_takeovers
from eip_contract.validation import PARSE_ERRORS

from eip_agent.aws.client import AwsClock, CredentialProvider, ServiceClient
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import Identity
from eip_agent.config import Settings

_GET_ITEM = "DynamoDB_20120810.GetItem"


class ArbiterClient(Protocol):
    """Calls the arbiter. Use each method from only one thread. Failed calls raise `AwsError`."""

    def put_event(self, report: NodeReport) -> None:
        """Send a report via EventBridge."""

    def call_function(self, report: NodeReport) -> ClusterState | None:
        """Send a report via the function URL, and return the state in the response, if any."""

    def read_state(self) -> ClusterState:
        """Read the cluster's state. It is an error if the arbiter does not know the cluster."""

    def close_ipv4_connections(self) -> None:
        """Close the connections that a change of the public IP breaks. Any thread may call this."""


class AwsArbiterClient:
    """The `ArbiterClient` that calls AWS. `settings` must have a region and a domain."""

    def __init__(
        self, settings: Settings, own: Identity, credentials: CredentialProvider, clock: AwsClock
    ) -> None:
        self._settings = settings
        self._source = build_event_source(own.partition, own.region, own.account, own.instance_id)
        # The second argument is the version of AWS's JSON protocol, or "" for plain JSON.
        self._events = ServiceClient("events", "1.1", settings, credentials, clock)
        self._function = ServiceClient("lambda", "", settings, credentials, clock)
        self._table = ServiceClient("dynamodb", "1.0", settings, credentials, clock)
        self._version_table = self._table.fork()

    def put_event(self, report: NodeReport) -> None:
        """Send a report via EventBridge."""
        entry = {
            "EventBusName": self._settings.bus,
            "Source": self._source,
            "DetailType": DETAIL_TYPE,
            "Detail": json.dumps(report.to_detail(), separators=(",", ":")),
        }
        response = self._events.call("AWSEvents.PutEvents", {"Entries": [entry]})
        if response.get("FailedEntryCount"):  # The HTTP status is 200 even then.
            raise AwsError("refused", f"EventBridge rejected the report: {response.get('Entries')}")

    def call_function(self, report: NodeReport) -> ClusterState | None:
        """Send a report via the function URL, and return the state in the response, if any."""
        try:
            return _parse_state(report.cluster_id, self._function.call("", report.to_detail()))
        except AwsError as error:
            if error.code in ("duplicate", "stale"):  # EventBridge was faster.
                return None
            raise

    def read_state(self) -> ClusterState:
        """Read the cluster's state. It is an error if the arbiter does not know the cluster."""
        cluster_id = self._settings.cluster_id
        state = _parse_state(cluster_id, self._get_item(STATE_SORT_KEY))
        if state is None:
            message = f"the arbiter knows no instance with the tag eip-arbiter:cluster={cluster_id}"
            raise AwsError("refused", message)
        return state

    def read_takeovers(self) -> Takeovers:
        """Read the cluster's recorded takeovers, which only `doctor` needs."""
        response = self._get_item(CHECK_SORT_KEY)
        try:
            return parse_takeovers(response.get("Item", {}))
        except PARSE_ERRORS as error:
            raise AwsError("http", f"the check item cannot be read: {error}") from error

    def read_version(self) -> int:
        """Return the version of the cluster's state, or 0 if there is none."""
        projection = {"ProjectionExpression": "#v", "ExpressionAttributeNames": {"#v": "version"}}
        request = self._build_request(STATE_SORT_KEY) | projection
        response = self._version_table.call(_GET_ITEM, request)
        try:
            return int(response["Item"]["version"]["N"])
        except PARSE_ERRORS:
            return 0

    def _get_item(self, sort_key: str) -> Mapping[str, Any]:
        return self._table.call(_GET_ITEM, self._build_request(sort_key))

    def _build_request(self, sort_key: str) -> dict[str, Any]:
        key = {"pk": {"S": cluster_partition_key(self._settings.cluster_id)}, "sk": {"S": sort_key}}
        return {"TableName": self._settings.table, "Key": key}

    def close_ipv4_connections(self) -> None:
        """Close the connections that a change of the public IP breaks. Any thread may call this."""
        for client in (self._events, self._function, self._table, self._version_table):
            client.close_ipv4_connections()


def _parse_state(cluster_id: str, response: Mapping[str, Any]) -> ClusterState | None:
    try:
        return parse_state_item(cluster_id, response["Item"]) if "Item" in response else None
    except PARSE_ERRORS as error:
        message = f"the state item cannot be read ({type(error).__name__}: {error})"
        raise AwsError("http", message) from error
