"""What `test_service_control_policy.py` shares with other tests."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests import ROOT
from tests.support.iam.evaluator import ACCOUNT
from tools.lab.emulator.cloud import AwsEmulator

OPERATOR, READER, DEPLOYER, OTHER = (
    f"arn:aws:iam::{ACCOUNT}:role/{name}" for name in ("operator", "reader", "deployer", "other")
)


@pytest.fixture
def scp(aws: AwsEmulator) -> Any:
    text = (ROOT / "examples/service-control-policy.json").read_text()
    text = text.replace("OPERATOR_ROLE_ARN", OPERATOR).replace("DEPLOYMENT_ROLE_ARN", DEPLOYER)
    text = text.replace("READ_ONLY_ROLE_ARN", READER)
    text = text.replace("ARBITER_ROLE_ARN", aws.stack.resources["ArbiterRole"].attributes["Arn"])
    return json.loads(text.replace("STACK_NAME", aws.context.name))
