"""What `make deploy` and `make remove` say in states that no emulator reaches: stubbed answers."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator
from typing import Any

import boto3
import pytest
from botocore.exceptions import ClientError
from botocore.stub import Stubber

from tools.release.deploy import RefusedError, Target, obstacle, outcome, remove

THEN = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)
IT, ARGS = "one in eu-central-1", "ARGS='--config-env test'"
POLICY = "arn:aws:iam::123456789012:policy/one-NodePolicy"


class Stubbed:
    """An account that gives these answers, and fails the test at any other call."""

    def __init__(self) -> None:
        session: Any = boto3.Session("key", "secret", region_name="eu-central-1")
        clients = {name: session.client(name) for name in ("cloudformation", "dynamodb", "iam")}
        self.stubs = {name: Stubber(client) for name, client in clients.items()}
        for stub in self.stubs.values():
            stub.activate()
        self.target = Target("one", "eu-central-1", clients.__getitem__, "--config-env test")

    def answers(self, operation: str, **answer: Any) -> None:
        self.stubs["cloudformation"].add_response(operation, answer)

    def has(self, status: str, **more: Any) -> None:
        self.answers("describe_stacks", Stacks=[stack(status, **more)])

    def is_made_of(self, kind: str, name: str) -> None:
        made = {"LogicalResourceId": "R", "PhysicalResourceId": name, "ResourceType": kind}
        state = {"ResourceStatus": "CREATE_COMPLETE", "LastUpdatedTimestamp": THEN}
        self.answers("list_stack_resources", StackResourceSummaries=[made | state])

    def has_failed(self, operation: str) -> None:
        """Newest first: a consequence, the cause, the beginning, and a failure of long ago."""
        happened = [("Bus", "FAILED", "cancelled"), ("Url", "FAILED", "denied")]
        happened += [("one", "IN_PROGRESS", "User Initiated"), ("Old", "FAILED", "old")]
        common = {"StackId": "id", "EventId": "id", "StackName": "one", "Timestamp": THEN}
        events = [
            {
                "LogicalResourceId": n,
                "ResourceStatus": f"{operation}_{s}",
                "ResourceStatusReason": r,
            }
            for n, s, r in happened
        ]
        self.answers("describe_stack_events", StackEvents=[common | event for event in events])


@pytest.fixture
def aws() -> Iterator[Stubbed]:
    made = Stubbed()
    yield made
    for stub in made.stubs.values():
        stub.assert_no_pending_responses()


def stack(status: str, **more: Any) -> dict[str, Any]:
    named = {"StackName": "one", "StackId": "id", "Parameters": [{"ParameterKey": "DriftSeconds"}]}
    return {**named, "StackStatus": status, "CreationTime": THEN, **more}


def unasked(question: str) -> str:
    raise AssertionError(question)


@pytest.mark.parametrize(
    "status", ["CREATE_FAILED", "ROLLBACK_COMPLETE", "ROLLBACK_FAILED", "DELETE_FAILED"]
)
def test_a_stack_that_can_only_be_deleted_says_so_with_the_cause(aws: Stubbed, status: str) -> None:
    aws.has_failed("DELETE" if status == "DELETE_FAILED" else "CREATE")
    said = obstacle(aws.target, stack(status))
    assert "(Url: denied)" in said
    assert said.lower().endswith(f"run: make remove {ARGS}".lower())


def test_every_other_status_takes_a_deployment_or_says_what_to_do(aws: Stubbed) -> None:
    model = aws.target.client("cloudformation").meta.service_model
    deleted = {"CREATE_FAILED", "ROLLBACK_COMPLETE", "ROLLBACK_FAILED", "DELETE_FAILED"}
    said = {
        status: obstacle(aws.target, stack(status))
        for status in set(model.shape_for("StackStatus").enum) - deleted
    }
    assert "continue-update-rollback --stack-name one" in said.pop("UPDATE_ROLLBACK_FAILED")
    assert said.pop("REVIEW_IN_PROGRESS") == "", "sam creates such a stack"
    for status, text in said.items():
        busy = f"{IT} is busy ({status}). Repeat the command in a few minutes."
        assert text == (busy if status.endswith("_IN_PROGRESS") else "")


def test_a_change_set_that_was_declined_or_refused_is_not_a_deployment(aws: Stubbed) -> None:
    waiting = stack("REVIEW_IN_PROGRESS")
    assert outcome(aws.target, {}, waiting, failed=False)[1].startswith(f"{IT} is not deployed yet")
    refused = f"Nothing was deployed to {IT}. Fix the error above, then run: make deploy {ARGS}"
    assert outcome(aws.target, {}, waiting, failed=True) == (False, refused)
    earlier = stack("UPDATE_ROLLBACK_COMPLETE", LastUpdatedTime=THEN)
    assert outcome(aws.target, earlier, earlier, failed=True) == (False, refused)


def test_an_update_that_was_rolled_back_names_its_own_cause(aws: Stubbed) -> None:
    aws.has_failed("UPDATE")
    after = stack("UPDATE_ROLLBACK_COMPLETE", LastUpdatedTime=THEN)
    is_well, said = outcome(aws.target, stack("CREATE_COMPLETE"), after, failed=True)
    assert not is_well
    assert said.startswith(
        f"The update of {IT} failed (Url: denied), and the stack was rolled back"
    )


def test_protection_and_a_permissions_boundary_are_not_taken_away(aws: Stubbed) -> None:
    aws.has("CREATE_COMPLETE", EnableTerminationProtection=True)
    aws.is_made_of("AWS::IAM::ManagedPolicy", POLICY)
    aws.stubs["iam"].add_response(
        "list_entities_for_policy",
        {"PolicyRoles": [{"RoleName": "nodes"}]},
        {"PolicyArn": POLICY, "PolicyUsageFilter": "PermissionsBoundary"},
    )
    with pytest.raises(
        RefusedError, match=r"protection; the permissions boundary of the role nodes"
    ):
        remove(aws.target, unasked)


def test_a_table_that_cannot_be_read_is_not_one_without_clusters(aws: Stubbed) -> None:
    aws.has("ROLLBACK_COMPLETE")
    aws.is_made_of("AWS::DynamoDB::Table", "one-Table")
    aws.stubs["dynamodb"].add_client_error("scan", "AccessDeniedException")
    with pytest.raises(ClientError, match="AccessDenied"):
        remove(aws.target, unasked)


def test_a_deletion_that_fails_is_not_called_done(aws: Stubbed) -> None:
    aws.has("CREATE_COMPLETE")
    aws.is_made_of("AWS::SQS::Queue", "queue")
    aws.answers("describe_stack_events", StackEvents=[])
    aws.answers("delete_stack")
    aws.has("DELETE_FAILED")
    aws.has("DELETE_FAILED")
    aws.has_failed("DELETE")
    with pytest.raises(RefusedError, match=r"is half removed \(Url: denied\)"):
        remove(aws.target, lambda _: "one")
