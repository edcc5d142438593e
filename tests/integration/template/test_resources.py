"""What the translated template makes of the table, the functions and the rules."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from eip_arbiter.api.failover import MAX_WAIT_SECONDS
from eip_arbiter.decision.models import Policy
from eip_contract.envelope import build_event_source
from eip_contract.report import DETAIL_TYPE
from integration.template.translated import EVENTS, properties, rule_for, sample

from lab.embedded import patterns

FUNCTIONS = ("Arbitration", "ArbitrationUrgent", "Api", "Reconciler", "Dashboard")


def test_the_table_keeps_its_data_and_costs_what_is_used(resources: dict[str, Any]) -> None:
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
    def test_runs_on_arm64_and_python_3_13(
        self, resources: dict[str, Any], logical_id: str
    ) -> None:
        function = properties(resources, logical_id)
        assert function["Architectures"] == ["arm64"]
        assert function["Runtime"] == "python3.13"
        layers = [resources[layer["Ref"]] for layer in function["Layers"]]
        assert len(layers) == 3
        for layer in layers:
            assert layer["Properties"]["CompatibleArchitectures"] == ["arm64"]
            assert layer["Properties"]["CompatibleRuntimes"] == ["python3.13"]

    def test_logs_json_without_lambdas_own_lines(
        self, resources: dict[str, Any], logical_id: str
    ) -> None:
        logging = properties(resources, logical_id)["LoggingConfig"]
        assert (logging["LogFormat"], logging["SystemLogLevel"]) == ("JSON", "WARN")
        assert logging["ApplicationLogLevel"] == "INFO"
        group = properties(resources, logging["LogGroup"]["Ref"])
        assert group["RetentionInDays"] == {"Ref": "LogRetentionDays"}

    def test_knows_the_timeout_of_what_moves_for_a_report_or_an_order(
        self, resources: dict[str, Any], logical_id: str
    ) -> None:
        function = properties(resources, logical_id)
        known_seconds = Policy().function_timeout_ms / 1000
        if logical_id == "Reconciler":
            assert function["Timeout"] < 60, "one look ends before the next one begins"
        elif logical_id == "Api":
            assert function["Timeout"] > MAX_WAIT_SECONDS + known_seconds
        else:
            assert function["Timeout"] == known_seconds


LAMBDAS_WAITS_SECONDS = 60 + 120
"""Before the first and the second retry of an asynchronous invocation that failed."""


def test_an_old_event_is_not_worth_a_retry(resources: dict[str, Any]) -> None:
    configs = {
        resource["Properties"]["FunctionName"]["Ref"]: resource["Properties"]
        for resource in resources.values()
        if resource["Type"] == "AWS::Lambda::EventInvokeConfig"
    }
    assert configs.keys() == {"Arbitration", "ArbitrationUrgent", "Reconciler"}
    for name in ("Arbitration", "Reconciler"):
        config = configs[name]
        assert (config["MaximumEventAgeInSeconds"], config["MaximumRetryAttempts"]) == (60, 0)
    # What the reconciler missed, it sees a minute later.
    assert configs["Reconciler"]["DestinationConfig"] == {}
    for name in ("Arbitration", "ArbitrationUrgent"):
        destination = configs[name]["DestinationConfig"]["OnFailure"]["Destination"]
        assert destination == {"Fn::GetAtt": ["DeadLetters", "Arn"]}


def test_ec2s_word_lives_as_long_as_its_retries(resources: dict[str, Any]) -> None:
    config = properties(resources, "ArbitrationUrgentEventInvokeConfig")
    timeout = properties(resources, "ArbitrationUrgent")["Timeout"]
    assert config["MaximumRetryAttempts"] == 2
    assert config["MaximumEventAgeInSeconds"] > LAMBDAS_WAITS_SECONDS + 3 * timeout


@pytest.mark.parametrize(
    ("source", "function"), [("eip-arbiter.node/", "Arbitration"), ("aws.ec2", "ArbitrationUrgent")]
)
def test_every_rule_has_its_function_for_target_and_the_dead_letter_queue(
    resources: dict[str, Any], source: str, function: str
) -> None:
    (target,) = rule_for(resources, source)["Targets"]
    assert target["Arn"] == {"Fn::GetAtt": [function, "Arn"]}
    assert target["DeadLetterConfig"] == {"Arn": {"Fn::GetAtt": ["DeadLetters", "Arn"]}}
    assert 60 <= target["RetryPolicy"]["MaximumEventAgeInSeconds"] <= 300


def test_reports_come_over_the_stacks_bus_and_ec2s_events_over_the_default_one(
    resources: dict[str, Any],
) -> None:
    assert rule_for(resources, "eip-arbiter.node/")["EventBusName"] == {"Ref": "Bus"}
    assert "EventBusName" not in rule_for(resources, "aws.ec2")


@pytest.mark.parametrize(
    "path", sorted((EVENTS / "accepted").glob("*.json")), ids=lambda path: path.stem
)
def test_the_rule_takes_every_accepted_sample(resources: dict[str, Any], path: Path) -> None:
    pattern = rule_for(resources, "eip-arbiter.node/")["EventPattern"]
    assert patterns.matches(pattern, sample(path))


def test_the_rule_takes_what_agents_send_and_nothing_else(resources: dict[str, Any]) -> None:
    pattern = rule_for(resources, "eip-arbiter.node/")["EventPattern"]
    source = build_event_source("aws", "eu-central-1", "123456789012", "i-0aaaaaaaaaaaaaaa1")
    event = {"source": source, "detail-type": DETAIL_TYPE}
    assert patterns.matches(pattern, event)
    assert not patterns.matches(pattern, event | {"detail-type": "Address Moved"})
    assert not patterns.matches(pattern, event | {"source": "eip-arbiter.other"})
    other = sample(EVENTS / "rejected" / "other-detail-type.json")["event"]
    assert not patterns.matches(pattern, other)


@pytest.mark.parametrize(
    ("state", "taken"),
    [
        ("pending", False),
        ("running", False),
        ("stopping", True),
        ("stopped", True),
        ("shutting-down", True),
        ("terminated", True),
    ],
)
def test_the_rule_takes_instances_that_go_only(
    resources: dict[str, Any], state: str, taken: bool
) -> None:
    pattern = rule_for(resources, "aws.ec2")["EventPattern"]
    event = sample(EVENTS / "ec2-instance-stopping.json")
    event["detail"]["state"] = state
    assert patterns.matches(pattern, event) is taken
