"""Tests for the table, the functions and the rules in the translated template."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from eip_arbiter.api.validation import ACTION_SCHEMAS
from eip_arbiter.decision.policy import Policy
from eip_arbiter.reconciler.loop import RUN_TIMEOUT_MS
from eip_contract.envelope import build_event_source
from eip_contract.report import DETAIL_TYPE

from tests.integration.template.translated import EVENTS, properties, rule_for, sample
from tools.lab.emulator import patterns

FUNCTIONS = ("Arbitration", "Api", "Reconciler", "ReadOnlyApi")


def test_table_is_protected_from_data_loss_and_billed_on_demand(resources: dict[str, Any]) -> None:
    table = properties(resources, "Table")
    assert table["BillingMode"] == "PAY_PER_REQUEST"
    assert table["DeletionProtectionEnabled"] is True
    assert table["PointInTimeRecoverySpecification"] == {"PointInTimeRecoveryEnabled": True}
    assert table["TimeToLiveSpecification"] == {"AttributeName": "ttl", "Enabled": True}
    assert {resources["Table"][p] for p in ("DeletionPolicy", "UpdateReplacePolicy")} == {"Retain"}
    keys = [(key["AttributeName"], key["KeyType"]) for key in table["KeySchema"]]
    assert keys == [("pk", "HASH"), ("sk", "RANGE")]


@pytest.mark.parametrize("logical_id", FUNCTIONS)
class TestFunctions:
    def test_function_uses_python_3_13_on_arm64_with_compatible_layers(
        self, resources: dict[str, Any], logical_id: str
    ) -> None:
        function = properties(resources, logical_id)
        assert function["Architectures"] == ["arm64"]
        assert function["Runtime"] == "python3.14"
        layers = [resources[layer["Ref"]] for layer in function["Layers"]]
        assert len(layers) == 3
        for layer in layers:
            assert layer["Properties"].get("CompatibleArchitectures", ["arm64"]) == ["arm64"]

    def test_function_logs_json_without_lambda_platform_entries(
        self, resources: dict[str, Any], logical_id: str
    ) -> None:
        logging = properties(resources, logical_id)["LoggingConfig"]
        assert (logging["LogFormat"], logging["SystemLogLevel"]) == ("JSON", "WARN")
        assert logging["ApplicationLogLevel"] == "INFO"
        group = properties(resources, logging["LogGroup"]["Ref"])
        assert group["RetentionInDays"] == 30

    def test_function_timeout_is_consistent_with_policy_and_schedule(
        self, resources: dict[str, Any], logical_id: str
    ) -> None:
        function = properties(resources, logical_id)
        arbitration_seconds = properties(resources, "Arbitration")["Timeout"]
        if logical_id == "Reconciler":
            assert function["Timeout"] < 60, "a run must end before the next run starts"
            assert function["Timeout"] * 1000 == RUN_TIMEOUT_MS
        elif logical_id in ("Api", "ReadOnlyApi"):
            wait_seconds = ACTION_SCHEMAS["failover"]["properties"]["wait_seconds"]["maximum"]
            assert function["Timeout"] > wait_seconds + arbitration_seconds
        else:
            assert Policy().ec2_call_ms < function["Timeout"] * 1000 < Policy().lease_ms


def test_reports_and_scheduled_runs_expire_after_a_minute_without_retries(
    resources: dict[str, Any],
) -> None:
    configs = {
        resource["Properties"]["FunctionName"]["Ref"]: resource["Properties"]
        for resource in resources.values()
        if resource["Type"] == "AWS::Lambda::EventInvokeConfig"
    }
    assert configs.keys() == {"Arbitration", "Reconciler"}
    for name in ("Arbitration", "Reconciler"):
        config = configs[name]
        assert (config["MaximumEventAgeInSeconds"], config["MaximumRetryAttempts"]) == (60, 0)


@pytest.mark.parametrize("source", ["eip-arbiter.node/", "aws.ec2"])
def test_each_rule_targets_the_arbitration_function(resources: dict[str, Any], source: str) -> None:
    (target,) = rule_for(resources, source)["Targets"]
    assert target["Arn"] == {"Fn::GetAtt": ["Arbitration", "Arn"]}
    assert 60 <= target["RetryPolicy"]["MaximumEventAgeInSeconds"] <= 300


def test_reports_use_stack_bus_and_ec2_events_use_default_bus(
    resources: dict[str, Any],
) -> None:
    assert rule_for(resources, "eip-arbiter.node/")["EventBusName"] == {"Ref": "Bus"}
    assert "EventBusName" not in rule_for(resources, "aws.ec2")


@pytest.mark.parametrize(
    "path", sorted((EVENTS / "accepted").glob("*.json")), ids=lambda path: path.stem
)
def test_report_rule_matches_every_accepted_sample(resources: dict[str, Any], path: Path) -> None:
    pattern = rule_for(resources, "eip-arbiter.node/")["EventPattern"]
    assert patterns.matches(pattern, sample(path))


def test_report_rule_matches_only_events_from_agents(resources: dict[str, Any]) -> None:
    pattern = rule_for(resources, "eip-arbiter.node/")["EventPattern"]
    source = build_event_source("aws", "eu-central-1", "123456789012", "i-0aaaaaaaaaaaaaaa1")
    event = {"source": source, "detail-type": DETAIL_TYPE}
    assert patterns.matches(pattern, event)
    assert not patterns.matches(pattern, event | {"detail-type": "Address Moved"})
    assert not patterns.matches(pattern, event | {"source": "eip-arbiter.other"})
    other = sample(EVENTS / "rejected" / "other-detail-type.json")["event"]
    assert not patterns.matches(pattern, other)


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        ("pending", False),
        ("running", False),
        ("stopping", True),
        ("stopped", True),
        ("shutting-down", True),
        ("terminated", True),
    ],
)
def test_ec2_rule_matches_only_stop_and_terminate_states(
    resources: dict[str, Any], state: str, expected: bool
) -> None:
    pattern = rule_for(resources, "aws.ec2")["EventPattern"]
    event = sample(EVENTS / "ec2-instance-stopping.json")
    event["detail"]["state"] = state
    assert patterns.matches(pattern, event) is expected
