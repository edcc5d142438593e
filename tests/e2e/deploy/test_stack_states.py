"""Tests of `make deploy` and `make remove` in stack states that MiniStack cannot produce."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator
from typing import Any

import boto3
import pytest
from botocore.exceptions import ClientError
from botocore.stub import Stubber

from tools.release.deploy import (
    CommandError,
    Target,
    describe_blocker,
    evaluate_deployment,
    is_function_url_available,
    remove,
)

TIMESTAMP = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)
STACK_LABEL, ARGS = "one in eu-central-1", "ARGS='--config-env test'"
POLICY = "arn:aws:iam::123456789012:policy/one-NodePolicy"


class StubbedAccount:
    """An AWS account that returns queued responses and fails the test on any other call."""

    def __init__(self) -> None:
        session: Any = boto3.Session("key", "secret", region_name="eu-central-1")
        clients = {name: session.client(name) for name in ("cloudformation", "dynamodb", "iam")}
        self.stubs = {name: Stubber(client) for name, client in clients.items()}
        for stub in self.stubs.values():
            stub.activate()
        self.target = Target("one", "eu-central-1", clients.__getitem__, "--config-env test")

    def stub_response(self, operation: str, **response: Any) -> None:
        self.stubs["cloudformation"].add_response(operation, response)

    def stub_stack(self, status: str, **fields: Any) -> None:
        self.stub_response("describe_stacks", Stacks=[build_stack(status, **fields)])

    def stub_resource(self, kind: str, name: str) -> None:
        resource = {"LogicalResourceId": "R", "PhysicalResourceId": name, "ResourceType": kind}
        state = {"ResourceStatus": "CREATE_COMPLETE", "LastUpdatedTimestamp": TIMESTAMP}
        self.stub_response("list_stack_resources", StackResourceSummaries=[resource | state])

    def stub_failure_events(self, operation: str) -> None:
        """Queue events, newest first: a side effect, the cause, the start, and an older failure."""
        history = [("Bus", "FAILED", "cancelled"), ("Url", "FAILED", "denied")]
        history += [("one", "IN_PROGRESS", "User Initiated"), ("Old", "FAILED", "old")]
        common = {"StackId": "id", "EventId": "id", "StackName": "one", "Timestamp": TIMESTAMP}
        events = [
            {
                "LogicalResourceId": name,
                "ResourceStatus": f"{operation}_{status}",
                "ResourceStatusReason": reason,
            }
            for name, status, reason in history
        ]
        self.stub_response(
            "describe_stack_events", StackEvents=[common | event for event in events]
        )


@pytest.fixture
def aws() -> Iterator[StubbedAccount]:
    account = StubbedAccount()
    yield account
    for stub in account.stubs.values():
        stub.assert_no_pending_responses()


def build_stack(status: str, **fields: Any) -> dict[str, Any]:
    identity = {
        "StackName": "one",
        "StackId": "id",
        "Parameters": [{"ParameterKey": "VerifyEventSenders"}],
    }
    return {**identity, "StackStatus": status, "CreationTime": TIMESTAMP, **fields}


def fail_on_prompt(question: str) -> str:
    raise AssertionError(question)


@pytest.mark.parametrize(
    "status", ["CREATE_FAILED", "ROLLBACK_COMPLETE", "ROLLBACK_FAILED", "DELETE_FAILED"]
)
def test_failed_stack_is_reported_with_cause_and_remove_command(
    aws: StubbedAccount, status: str
) -> None:
    aws.stub_failure_events("DELETE" if status == "DELETE_FAILED" else "CREATE")
    message = describe_blocker(aws.target, build_stack(status))
    assert "(Url: denied)" in message
    assert message.lower().endswith(f"run: make remove {ARGS}".lower())


def test_other_statuses_allow_deployment_or_give_next_step(aws: StubbedAccount) -> None:
    model = aws.target.client("cloudformation").meta.service_model
    deleted = {"CREATE_FAILED", "ROLLBACK_COMPLETE", "ROLLBACK_FAILED", "DELETE_FAILED"}
    messages = {
        status: describe_blocker(aws.target, build_stack(status))
        for status in set(model.shape_for("StackStatus").enum) - deleted
    }
    assert "continue-update-rollback --stack-name one" in messages.pop("UPDATE_ROLLBACK_FAILED")
    assert messages.pop("REVIEW_IN_PROGRESS") == "", "SAM can deploy to a stack in this state"
    for status, text in messages.items():
        busy = f"{STACK_LABEL} is busy ({status}). Repeat the command in a few minutes."
        assert text == (busy if status.endswith("_IN_PROGRESS") else "")


def test_declined_or_rejected_change_set_is_reported_as_not_deployed(aws: StubbedAccount) -> None:
    waiting = build_stack("REVIEW_IN_PROGRESS")
    assert evaluate_deployment(aws.target, {}, waiting, failed=False)[1].startswith(
        f"{STACK_LABEL} is not deployed yet"
    )
    refused = (
        f"Nothing was deployed to {STACK_LABEL}. Fix the error above, then run: make deploy {ARGS}"
    )
    assert evaluate_deployment(aws.target, {}, waiting, failed=True) == (False, refused)
    earlier = build_stack("UPDATE_ROLLBACK_COMPLETE", LastUpdatedTime=TIMESTAMP)
    assert evaluate_deployment(aws.target, earlier, earlier, failed=True) == (False, refused)


def test_rolled_back_update_is_reported_with_its_first_failure(aws: StubbedAccount) -> None:
    aws.stub_failure_events("UPDATE")
    after = build_stack("UPDATE_ROLLBACK_COMPLETE", LastUpdatedTime=TIMESTAMP)
    succeeded, message = evaluate_deployment(
        aws.target, build_stack("CREATE_COMPLETE"), after, failed=True
    )
    assert not succeeded
    assert message.startswith(
        f"The update of {STACK_LABEL} failed (Url: denied), and the stack was rolled back"
    )


def test_removal_is_refused_with_termination_protection_or_permissions_boundary(
    aws: StubbedAccount,
) -> None:
    aws.stub_stack("CREATE_COMPLETE", EnableTerminationProtection=True)
    aws.stub_resource("AWS::IAM::ManagedPolicy", POLICY)
    aws.stubs["iam"].add_response(
        "list_entities_for_policy",
        {"PolicyRoles": [{"RoleName": "nodes"}]},
        {"PolicyArn": POLICY, "PolicyUsageFilter": "PermissionsBoundary"},
    )
    with pytest.raises(
        CommandError, match=r"protection; the permissions boundary of the role nodes"
    ):
        remove(aws.target, fail_on_prompt)


def test_removal_stops_if_table_cannot_be_read(aws: StubbedAccount) -> None:
    aws.stub_stack("ROLLBACK_COMPLETE")
    aws.stub_resource("AWS::DynamoDB::Table", "one-Table")
    aws.stubs["dynamodb"].add_client_error("scan", "AccessDeniedException")
    with pytest.raises(ClientError, match="AccessDenied"):
        remove(aws.target, fail_on_prompt)


def test_failed_deletion_is_reported_with_cause(aws: StubbedAccount) -> None:
    aws.stub_stack("CREATE_COMPLETE")
    aws.stub_resource("AWS::SQS::Queue", "queue")
    aws.stub_response("describe_stack_events", StackEvents=[])
    aws.stub_response("delete_stack")
    aws.stub_stack("DELETE_FAILED")
    aws.stub_stack("DELETE_FAILED")
    aws.stub_failure_events("DELETE")
    with pytest.raises(CommandError, match=r"was only partly removed \(Url: denied\)"):
        remove(aws.target, lambda _: "one")


@pytest.mark.parametrize(("url", "expected"), [("none", False), ("https://example.com/", True)])
def test_deployed_function_url_overrides_outdated_schemas(url: str, *, expected: bool) -> None:
    stack = {"Outputs": [{"OutputKey": "FunctionUrl", "OutputValue": url}]}
    assert is_function_url_available("eu-central-2", stack) is expected
