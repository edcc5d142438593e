"""Entry point of the arbitration function, which moves floating IPs between a cluster's nodes.

The function receives the nodes' reports and EC2's instance state changes. The periodic reports keep
its execution environment warm, so that a failover rarely waits for a cold start. For that reason,
the same function both decides on a move and calls EC2, and its AWS clients are created at startup.
"""

from __future__ import annotations

import os
from typing import Any

import boto3

from eip_arbiter.app import App
from eip_arbiter.arbitration.handler import ArbitrationHandler
from eip_arbiter.aws.state_updates import encode_state_response
from eip_arbiter.ports import LambdaContext

app = App(os.environ, boto3.client)
logger = app.telemetry.logger
handler = ArbitrationHandler(app.create_arbiter(), encode_state_response)


@logger.inject_lambda_context(clear_state=True)
def lambda_handler(event: Any, context: LambdaContext) -> dict[str, Any] | None:
    """Handle one EventBridge event or one request to the function URL.

    Returns:
        The HTTP response for a request to the function URL, or None for an EventBridge event.
    """
    return handler(event, context)
