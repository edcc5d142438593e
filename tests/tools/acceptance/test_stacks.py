"""Stack operations when CloudFormation is slow or fails. The emulator finishes immediately."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from tests.tools.acceptance.stubs import Json
from tools.acceptance.errors import AcceptanceError, WaitTimeoutError
from tools.acceptance.stacks import STACK_TAG, Stacks
from tools.acceptance.timing import Timing


def script_stack(*statuses: str, owner: str = "run", timeout: float = 30) -> tuple[Stacks, Mock]:
    """Return `Stacks` and its client, whose stack advances by one status with each poll."""
    remaining, client = list(statuses), Mock()

    def describe_stacks(**_: str) -> Json:
        stack = {
            "StackStatus": remaining.pop(0) if remaining else statuses[-1],
            "Tags": [{"Key": STACK_TAG, "Value": owner}],
            "Parameters": [{"ParameterKey": "A", "ParameterValue": "1"}],
        }
        return {"Stacks": [stack]}

    client.describe_stacks.side_effect = describe_stacks
    event = {"LogicalResourceId": "Bus", "ResourceStatus": "DELETE_FAILED"}
    client.describe_stack_events.return_value = {"StackEvents": [event]}
    timing = Timing(poll_interval=0, fast_poll_interval=0, stack_timeout=timeout)
    return Stacks(client, "run", timing, print), client


def test_create_waits_for_the_stack_until_the_timeout() -> None:
    stacks, client = script_stack("CREATE_IN_PROGRESS", "CREATE_COMPLETE")
    stacks.create("s", {}, {})
    assert "CAPABILITY_AUTO_EXPAND" in client.create_stack.call_args.kwargs["Capabilities"]
    with pytest.raises(WaitTimeoutError, match="stack s to deploy"):
        script_stack("CREATE_IN_PROGRESS", timeout=0)[0].create("s", {}, {})


def test_set_parameter_keeps_the_template_and_the_other_parameters() -> None:
    stacks, client = script_stack("CREATE_COMPLETE", "UPDATE_IN_PROGRESS", "UPDATE_COMPLETE")
    stacks.set_parameter("s", "B", "yes")
    request = client.update_stack.call_args.kwargs
    assert request["UsePreviousTemplate"]
    kept = {"ParameterKey": "A", "UsePreviousValue": True}
    assert request["Parameters"] == [kept, {"ParameterKey": "B", "ParameterValue": "yes"}]


def test_stack_is_usable_after_a_rollback_but_not_if_failed_or_from_another_run() -> None:
    assert script_stack("UPDATE_IN_PROGRESS", "UPDATE_ROLLBACK_COMPLETE")[0].is_usable("s")
    assert not script_stack("CREATE_IN_PROGRESS", "CREATE_FAILED")[0].is_usable("s")
    assert not script_stack("CREATE_COMPLETE", owner="other")[0].is_usable("s")


@pytest.mark.parametrize(
    ("status", "polls"), [("CREATE_IN_PROGRESS", 2), ("UPDATE_IN_PROGRESS", 4)]
)
def test_delete_waits_for_an_update_but_not_for_a_creation(status: str, polls: int) -> None:
    stacks, client = script_stack(status, status, status, "UPDATE_COMPLETE", "DELETE_COMPLETE")
    stacks.delete("s")
    assert [name for name, *_ in client.mock_calls].index("delete_stack") == polls


def test_delete_refuses_the_stack_of_another_run() -> None:
    stacks, client = script_stack("CREATE_COMPLETE", owner="other")
    with pytest.raises(AcceptanceError, match="lacks this run's tag"):
        stacks.delete("s")
    client.delete_stack.assert_not_called()


def test_failed_deletion_is_retried_once_and_then_explained() -> None:
    statuses = "CREATE_COMPLETE", "CREATE_COMPLETE", "DELETE_FAILED"
    stacks, client = script_stack(*statuses, "DELETE_COMPLETE")
    stacks.delete("s")
    assert client.delete_stack.call_count == 2
    with pytest.raises(AcceptanceError, match="Failed to delete stack s: Bus"):
        script_stack(*statuses)[0].delete("s")
