"""What a node is answered that reports by the function's URL: the state that it would read next.

The state has the shape of the table's own answer, so that a node has one reader for both.
"""

from __future__ import annotations

import json
from typing import Any

from eip_contract.report import ReportRejected
from eip_contract.state_item import to_attribute

from eip_arbiter.aws import state_item as shape
from eip_arbiter.decision.snapshot import ClusterState


def build_state_response(snapshot: ClusterState) -> dict[str, Any]:
    """The state after a report, as Lambda wants an answer of HTTP."""
    item = {
        name: to_attribute(value) for name, value in shape.encode_state_for_nodes(snapshot).items()
    }
    return _answer(200, {"Item": item})


def build_error_response(refusal: ReportRejected) -> dict[str, Any]:
    """Why a report changed nothing, as AWS's own services say it."""
    return _answer(400, {"__type": refusal.reason, "message": str(refusal)})


def _answer(status: int, body: dict[str, Any]) -> dict[str, Any]:
    return {
        "statusCode": status,
        "headers": {"content-type": "application/json"},
        "body": json.dumps(body, separators=(",", ":")),
    }
