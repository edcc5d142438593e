"""The events that EventBridge and the function URL pass to the arbitration handler.

Reports are given as JSON objects. Times are seconds since the start of the run.
"""

from __future__ import annotations

import json
import time
from functools import lru_cache
from typing import Any

from eip_contract.envelope import build_event_source
from eip_contract.report import DETAIL_TYPE

from tests.simulation.clock import EPOCH_SECONDS
from tests.support.lambda_context import ACCOUNT, REGION

Event = dict[str, Any]


def report_event(report: Event, at: float) -> Event:
    """Return the event for a report that EventBridge accepted at the given time."""
    return {
        "detail-type": DETAIL_TYPE,
        "source": build_event_source("aws", REGION, ACCOUNT, report["instance_id"]),
        "account": ACCOUNT,
        "time": _timestamp(int(at + EPOCH_SECONDS)),
        "detail": report,
    }


def instance_state_event(instance_id: str, state: str, at: float) -> Event:
    """Return EC2's notification that an instance changed its state at the given time."""
    return {
        "detail-type": "EC2 Instance State-change Notification",
        "source": "aws.ec2",
        "account": ACCOUNT,
        "time": _timestamp(int(at + EPOCH_SECONDS)),
        "detail": {"instance-id": instance_id, "state": state},
    }


def url_request(report: Event, at: float) -> Event:
    """Return the request for a report that a node signed and sent to the function URL."""
    session = f"arn:aws:sts::{ACCOUNT}:assumed-role/node/{report['instance_id']}"
    return {
        "requestContext": {
            "authorizer": {"iam": {"userArn": session}},
            "timeEpoch": int((at + EPOCH_SECONDS) * 1000),
        },
        "body": json.dumps(report),
    }


@lru_cache(maxsize=4)
def _timestamp(epoch_seconds: int) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(epoch_seconds))
