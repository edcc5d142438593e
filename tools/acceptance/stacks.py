"""CloudFormation stack operations that wait for completion and explain failures."""

from __future__ import annotations

import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from botocore.exceptions import ClientError

from tools.acceptance.errors import AcceptanceError, CheckFailedError
from tools.acceptance.timing import Timing

RUN_TAG = "eip-arbiter-acceptance"
"""Marks the stacks of a run, and CloudFormation copies it to their resources. The value is the
run's name."""
NOT_TAGGED = "not deleted, because it lacks this run's tag"


class Stacks:
    """Manages the stacks of one run.

    Attributes:
        tag: The run's tag, in the format of the AWS APIs.
    """

    def __init__(self, cloudformation: Any, run_name: str, timing: Timing) -> None:
        self._cloudformation, self._timing = cloudformation, timing
        self.tag = {"Key": RUN_TAG, "Value": run_name}

    def find(self, name: str) -> Mapping[str, Any]:
        """Return the description of a stack, which is empty if the stack does not exist."""
        try:
            (stack,) = self._cloudformation.describe_stacks(StackName=name)["Stacks"]
        except ClientError as error:
            # CloudFormation has no specific error code for a missing stack.
            if "does not exist" in error.response["Error"]["Message"]:
                return {}
            raise
        return {} if stack["StackStatus"] == "DELETE_COMPLETE" else dict(stack)

    def get_outputs(self, name: str) -> dict[str, str]:
        """Return the outputs of a stack. A stack that was not created successfully has none."""
        outputs = self.find(name).get("Outputs", [])
        return {output["OutputKey"]: output["OutputValue"] for output in outputs}

    def get_physical_id(self, name: str, logical_id: str) -> str:
        """Return the ID of one of a stack's resources."""
        response = self._cloudformation.describe_stack_resource(
            StackName=name, LogicalResourceId=logical_id
        )
        return str(response["StackResourceDetail"]["PhysicalResourceId"])

    def has_run_tag(self, name: str) -> bool:
        """Return True if a run with this name created the stack."""
        stack = self.find(name)
        if stack.get("StackStatus") != "REVIEW_IN_PROGRESS":
            return self.tag in stack.get("Tags", [])
        # `sam deploy` has not executed its change set, so only the change set has the tag.
        summaries = self._cloudformation.list_change_sets(StackName=name)["Summaries"]
        change_sets = [
            self._cloudformation.describe_change_set(ChangeSetName=summary["ChangeSetId"])
            for summary in summaries
        ]
        return any(self.tag in change_set.get("Tags", []) for change_set in change_sets)

    def create(self, name: str, template: Path, parameters: Mapping[str, str]) -> None:
        """Create a stack and wait. Raise `CheckFailedError` with the reasons if that fails."""
        self._cloudformation.create_stack(
            StackName=name,
            TemplateBody=template.read_text(),
            Parameters=[{"ParameterKey": k, "ParameterValue": v} for k, v in parameters.items()],
            Capabilities=["CAPABILITY_IAM"],
            Tags=[self.tag],
            OnFailure="DO_NOTHING",
        )
        if (status := self._wait(name)) != "CREATE_COMPLETE":
            raise CheckFailedError(f"Stack {name} is {status}: {self.describe_failures(name)}")

    def delete(self, name: str) -> None:
        """Delete a stack and wait.

        Raises:
            AcceptanceError: The stack does not belong to this run, or the deletion failed.
        """
        if not self.has_run_tag(name):
            raise AcceptanceError(NOT_TAGGED)
        self._cloudformation.delete_stack(StackName=name)
        time.sleep(self._timing.poll_seconds)  # For a moment, the old status is still returned.
        if status := self._wait(name):
            raise AcceptanceError(f"{status}: {self.describe_failures(name)}")

    def describe_failures(self, name: str) -> str:
        """Return CloudFormation's reasons for the first failures in a stack."""
        events = self._cloudformation.describe_stack_events(StackName=name)["StackEvents"]
        failures = [
            f"{event['LogicalResourceId']}: {event.get('ResourceStatusReason', 'no reason given')}"
            for event in reversed(events)
            if event["ResourceStatus"].endswith("FAILED")
        ]
        return "; ".join(failures[:3]) or "no resource has failed"

    def _wait(self, name: str) -> str:
        """Wait for an operation to end. Return the stack's status, or "" if it does not exist."""

        def get_status() -> str:
            return str(self.find(name).get("StackStatus", ""))

        timeout_seconds = self._timing.deploy_seconds
        self._timing.poll(lambda: not get_status().endswith("_IN_PROGRESS"), timeout_seconds)
        return get_status()
