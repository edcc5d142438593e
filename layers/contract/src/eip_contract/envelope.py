"""The two envelopes of a node report: who sent it, as IAM lets it be said.

By EventBridge: the node policy allows PutEvents only with `source` =
`eip-arbiter.node/<its own instance ARN>`. By the function's URL: Lambda tells whose credentials
signed the request, and EC2 gives those of an instance a session named after it. Either is the
proof of identity, and the report must agree with it.
"""

from __future__ import annotations

import base64
import binascii
import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from eip_contract.report import DETAIL_TYPE, NodeReport, ReportRejected, parse_report
from eip_contract.validation import (
    INSTANCE_ID_PATTERN,
    MAX_COUNTER,
    TEXT_PATTERN,
    parse_json_object,
)

_LAST_MS_OF_A_SECOND = 999
SOURCE_PREFIX = "eip-arbiter.node/"
_SOURCE = re.compile(
    re.escape(SOURCE_PREFIX)
    + r"arn:(?P<partition>aws[a-z-]*):ec2:(?P<region>[a-z0-9-]{1,32}):(?P<account>[0-9]{12})"
    r":instance/(?P<instance>i-(?:[0-9a-f]{8}|[0-9a-f]{17}))\Z",
    re.ASCII,
)
_SESSION = re.compile(
    r"arn:aws[a-z-]*:sts::(?P<account>[0-9]{12}):assumed-role/[\w+=,.@-]{1,64}"
    r"/(?P<instance>i-(?:[0-9a-f]{8}|[0-9a-f]{17}))\Z",
    re.ASCII,
)


@dataclass(frozen=True)
class Envelope:
    """A report together with the identity that IAM vouched for.

    `said_at_ms`: when AWS took it, in milliseconds since the epoch. Lambda tells its own time to a
    millisecond. EventBridge tells seconds, of which this is the end; a sender may set another time,
    which makes only its own word look older.
    """

    sent_at_ms: int
    report: NodeReport


def build_event_source(partition: str, region: str, account: str, instance_id: str) -> str:
    """The only `source` with which this instance's role may publish."""
    return f"{SOURCE_PREFIX}arn:{partition}:ec2:{region}:{account}:instance/{instance_id}"


def parse_envelope(event: Any) -> Envelope:
    """Reads an EventBridge event that carries a node report.

    Raises:
        ReportRejected: reason `identity` when the source is not an instance's or the body disagrees
            with it, `malformed` or `schema_version` as `parse_report` says.
    """
    if not isinstance(event, dict):
        raise ReportRejected("malformed", "the event is not a JSON object")
    if event.get("detail-type") != DETAIL_TYPE:
        raise ReportRejected("malformed", f"the event's detail-type is not {DETAIL_TYPE!r}")
    source = event.get("source")
    match = _SOURCE.match(source) if isinstance(source, str) else None
    if match is None:
        raise ReportRejected("identity", "the event's source does not name an EC2 instance")
    if event.get("account") != match["account"]:
        raise ReportRejected("identity", "the event's source names an instance of another account")
    report = _own_report(event.get("detail"), match["instance"])
    return Envelope(sent_at_ms=_time_ms(event) + _LAST_MS_OF_A_SECOND, report=report)


def is_url_request(event: Any) -> bool:
    """Whether an event came by the function's URL: nobody but Lambda writes this part of one."""
    return isinstance(event, dict) and isinstance(event.get("requestContext"), dict)


def parse_url_request(event: Mapping[str, Any], account: str) -> Envelope:
    """Reads a request to the function's URL whose body is a node report.

    Args:
        event: the request, in the format 2.0 of Lambda's payloads.
        account: the function's own account.

    Raises:
        ReportRejected: reason `identity` when the credentials are no instance's of this account or
            the body disagrees with them, `malformed` or `schema_version` as `parse_report` says.
    """
    context = event["requestContext"]
    signer = context.get("authorizer")
    signer = signer.get("iam") if isinstance(signer, dict) else None
    arn = signer.get("userArn") if isinstance(signer, dict) else None
    match = _SESSION.match(arn) if isinstance(arn, str) else None
    if match is None:
        raise ReportRejected("identity", "the request is not signed as an EC2 instance")
    if match["account"] != account:
        raise ReportRejected("identity", "the request comes from an instance of another account")
    at_ms = context.get("timeEpoch")
    if not isinstance(at_ms, int) or not 0 <= at_ms <= MAX_COUNTER:
        raise ReportRejected("malformed", "the request tells no time")
    return Envelope(sent_at_ms=at_ms, report=_own_report(_body(event), match["instance"]))


def _own_report(detail: Any, instance_id: str) -> NodeReport:
    """A report of the instance itself.

    Raises:
        ReportRejected: reason `identity` for somebody else's, else as `parse_report` says.
    """
    report = parse_report(detail)
    if report.instance_id != instance_id:
        raise ReportRejected(
            "identity", f"{instance_id} speaks for {report.instance_id}, not for itself"
        )
    return report


def _body(event: Mapping[str, Any]) -> dict[str, Any]:
    """The object in a request's body, which Lambda may have encoded."""
    body = event.get("body")
    try:
        if event.get("isBase64Encoded") and isinstance(body, str):
            body = base64.b64decode(body, validate=True)
        return parse_json_object(body if isinstance(body, (str, bytes)) else "")
    except (ValueError, binascii.Error) as error:
        raise ReportRejected("malformed", f"the request has no report: {error}"[:200]) from None


def parse_instance_state(event: Any) -> tuple[str, str, int]:
    """Reads EC2's own "EC2 Instance State-change Notification".

    Returns:
        The instance id, its state, and when EC2 said so, in milliseconds since the epoch.

    Raises:
        ReportRejected: reason `malformed`.
    """
    detail = event.get("detail")
    instance_id = detail.get("instance-id") if isinstance(detail, dict) else None
    state = detail.get("state") if isinstance(detail, dict) else None
    if not isinstance(instance_id, str) or not INSTANCE_ID_PATTERN.match(instance_id):
        raise ReportRejected("malformed", "the EC2 event names no instance")
    if not isinstance(state, str) or not TEXT_PATTERN.match(state):
        raise ReportRejected("malformed", "the EC2 event names no state")
    return instance_id, state, _time_ms(event)


def _time_ms(event: Mapping[str, Any]) -> int:
    """The event's time, of whole seconds, as milliseconds since the epoch."""
    try:
        at = datetime.strptime(str(event.get("time")), "%Y-%m-%dT%H:%M:%S%z")
    except ValueError:
        raise ReportRejected("malformed", "the event tells no time") from None
    return int(at.timestamp() * 1000)
