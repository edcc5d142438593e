"""Node reports and EC2 state changes in, at most one move of each address out.

Heartbeats keep this function's environment warm for the failover, so arbitration and the move are
one function, and every client that a move needs is made when the environment starts.
"""

from __future__ import annotations

import os

import boto3
from eip_arbiter.app import ArbitrationHandler, build_arbiter
from eip_arbiter.aws.clients import DYNAMODB_CONFIG, EC2_CONFIG, EVENTS_CONFIG
from eip_arbiter.aws.telemetry import PowertoolsTelemetry

telemetry = PowertoolsTelemetry(os.environ.get("STACK_NAME", ""))
arbiter = build_arbiter(
    os.environ,
    dynamodb=boto3.client("dynamodb", config=DYNAMODB_CONFIG),
    ec2=boto3.client("ec2", config=EC2_CONFIG),
    events=boto3.client("events", config=EVENTS_CONFIG),
    telemetry=telemetry,
)
lambda_handler = ArbitrationHandler(arbiter)
