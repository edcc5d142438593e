"""All that a node exchanges with the control plane: reports go out, the state comes back."""

from __future__ import annotations

import json
from collections.abc import Mapping
from http import HTTPStatus
from typing import Any

from eip_contract.report import DETAIL_TYPE, NodeReport
from eip_contract.state import (
    CHECK_SORT_KEY,
    FINDINGS,
    STATE_SORT_KEY,
    ClusterStatus,
    cluster_partition_key,
    read_status,
)
from eip_contract.validation import PARSE_ERRORS

from eip_agent.calls.aws import AwsClock, CredentialProvider, ServiceClient
from eip_agent.calls.channel import AwsError
from eip_agent.calls.errors import ErrorCode, classify_aws_error
from eip_agent.settings import Settings


class AwsArbiterClient:
    """Three calls, each with its own connection and for one thread; they raise `AwsError`."""

    def __init__(self, settings: Settings, keyring: CredentialProvider, clock: AwsClock) -> None:
        self._settings = settings
        self._events = ServiceClient("events", "1.1", settings, keyring, clock)
        self._function = ServiceClient("lambda", "", settings, keyring, clock)
        self._table = ServiceClient("dynamodb", "1.0", settings, keyring, clock)

    def put_report(self, source: str, report: NodeReport) -> None:
        """Hands a report to EventBridge."""
        entry = {
            "EventBusName": self._settings.bus,
            "Source": source,
            "DetailType": DETAIL_TYPE,
            "Detail": json.dumps(report.to_detail(), separators=(",", ":")),
        }
        answer = self._events.call("AWSEvents.PutEvents", {"Entries": [entry]})
        if answer.get("FailedEntryCount"):
            try:
                failed = answer["Entries"][0]
                code, message = failed["ErrorCode"], failed.get("ErrorMessage", "")
            except (LookupError, TypeError, AttributeError):
                code, message = "?", ""
            cause = classify_aws_error(HTTPStatus.OK, str(code), str(message))
            kind = "throttled" if cause is ErrorCode.THROTTLED else "refused"
            text = f"EventBridge did not take the entry: {code} {message}"
            raise AwsError(kind, text, cause)

    def call_function(self, report: NodeReport) -> ClusterStatus | None:
        """Hands a report to the function's URL: no bus, no queue, and the state is the answer."""
        try:
            return parse_status_response(self._function.call("", report.to_detail()))
        except AwsError as error:
            # A newer report arrived first via EventBridge. The function URL itself works.
            if error.code is ErrorCode.REPORT_SUPERSEDED:
                return None
            raise

    def get_status(self, *, consistent: bool) -> ClusterStatus | None:
        """The state from the table, or None if the control plane does not know the cluster."""
        return parse_status_response(self._get(STATE_SORT_KEY, consistent=consistent))

    def get_problems(self) -> list[dict[str, Any]]:
        """The cluster's problems at the last per-minute check, without their consequences."""
        try:
            found = self._get(CHECK_SORT_KEY).get("Item", {}).get(FINDINGS, {"S": "{}"})
            episodes = json.loads(found["S"]).get("alerts", {}).values()
            now = (each["problem"] for each in episodes if not each["cleared_at_ms"])
            shown = ("severity", "message", "details", "command")
            return [{name: str(p[name]) for name in shown} for p in now if not p["cause"]]
        except PARSE_ERRORS as error:
            raise AwsError("http", "the list of problems cannot be read") from error

    def _get(self, sort_key: str, *, consistent: bool = True) -> dict[str, Any]:
        key = {"pk": {"S": cluster_partition_key(self._settings.cluster_id)}, "sk": {"S": sort_key}}
        request = {"TableName": self._settings.table, "Key": key, "ConsistentRead": consistent}
        return self._table.call("DynamoDB_20120810.GetItem", request)

    def close_ipv4_connections(self) -> None:
        """Has no kept connection over IPv4 used again; from any thread."""
        for endpoint in (self._events, self._function, self._table):
            endpoint.close_ipv4_connections()


def parse_status_response(answer: Mapping[str, Any]) -> ClusterStatus | None:
    """The state in an answer of the table's or of the function's, None where there is none.

    Raises:
        ExchangeError: it cannot be read.
    """
    if "Item" not in answer:
        return None
    try:
        return read_status(answer["Item"])
    except PARSE_ERRORS as error:
        text = f"the state item cannot be read ({type(error).__name__}: {error})"
        raise AwsError("http", text, ErrorCode.STATE_UNREADABLE) from error
