"""Stack operations when CloudFormation is slow or fails. The other tests' fake never does."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.tools.acceptance.stubs import Json
from tools.acceptance.errors import AcceptanceError, CheckFailedError
from tools.acceptance.stacks import RUN_TAG, Stacks
from tools.acceptance.timing import Timing

TEMPLATE = Path(__file__).with_name("empty.yaml")


def script_stack(*statuses: str, timeout: float = 30) -> tuple[Stacks, Mock]:
    """Return `Stacks` and its client, whose stack advances by one status with each poll."""
    remaining, client = list(statuses), Mock()

    def describe_stacks(**_: str) -> Json:
        status = remaining.pop(0) if remaining else statuses[-1]
        tags = [] if status == "REVIEW_IN_PROGRESS" else [{"Key": RUN_TAG, "Value": "run"}]
        return {"Stacks": [{"StackStatus": status, "Tags": tags}]}

    client.describe_stacks.side_effect = describe_stacks
    event = {
        "LogicalResourceId": "Bus",
        "ResourceStatus": statuses[-1],
        "ResourceStatusReason": "no",
    }
    client.describe_stack_events.return_value = {"StackEvents": [event]}
    return Stacks(client, "run", Timing(poll_seconds=0, deploy_seconds=timeout)), client


def test_create_waits_for_the_stack_until_the_timeout() -> None:
    script_stack(*["CREATE_IN_PROGRESS"] * 3, "CREATE_COMPLETE")[0].create("s", TEMPLATE, {})
    with pytest.raises(CheckFailedError, match="Stack s is CREATE_IN_PROGRESS"):
        script_stack("CREATE_IN_PROGRESS", timeout=0.01)[0].create("s", TEMPLATE, {})


def test_failed_operation_names_the_resource_and_the_reason() -> None:
    with pytest.raises(CheckFailedError, match="CREATE_FAILED: Bus: no"):
        script_stack("CREATE_IN_PROGRESS", "CREATE_FAILED")[0].create("s", TEMPLATE, {})
    with pytest.raises(AcceptanceError, match="DELETE_FAILED: Bus: no"):
        script_stack("CREATE_COMPLETE", "DELETE_IN_PROGRESS", "DELETE_FAILED")[0].delete("s")


@pytest.mark.parametrize("owner", ["run", "another-run"])
def test_stack_with_an_unexecuted_change_set_has_the_tags_of_the_change_set(owner: str) -> None:
    stacks, client = script_stack("REVIEW_IN_PROGRESS")
    client.list_change_sets.return_value = {"Summaries": [{"ChangeSetId": "id"}]}
    client.describe_change_set.return_value = {"Tags": [{"Key": RUN_TAG, "Value": owner}]}
    assert stacks.has_run_tag("s") is (owner == "run")
