"""The arbitration function: receives node reports and EC2 state changes, and moves addresses.

Heartbeats keep this function's execution environment warm for a failover. That is why one function
both decides and moves, and why every client that a move needs is created at startup.
"""

from __future__ import annotations

import os
from typing import Any

import boto3
from eip_arbiter.app import App
from eip_arbiter.arbitration.handler import ArbitrationHandler
from eip_arbiter.aws.codec import encode_state_response
from eip_arbiter.ports import LambdaContext

app = App(os.environ, boto3.client)
logger = app.telemetry.logger
handler = ArbitrationHandler(app.create_arbiter(), encode_state_response)


@logger.inject_lambda_context(clear_state=True)
def lambda_handler(event: Any, context: LambdaContext) -> dict[str, Any] | None:
    """Handle one EventBridge event or one request to the function URL."""
    return handler(event, context)
