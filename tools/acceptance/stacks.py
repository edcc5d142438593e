"""CloudFormation stack operations that wait for completion and explain failures."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from typing import Any

from botocore.exceptions import ClientError

from tools.acceptance.errors import AcceptanceError
from tools.acceptance.timing import Timing

STACK_TAG = "eip-arbiter-acceptance"
"""Marks the stacks and the bucket of a run. The value is the run's name."""
_DELETE_ATTEMPTS = 2
"""The first attempt can fail if a node that is still running uses a resource, such as its IP."""
_SUCCEEDED = {"CREATE_COMPLETE", "UPDATE_COMPLETE"}
_CAPABILITIES = ["CAPABILITY_IAM", "CAPABILITY_AUTO_EXPAND"]


class Stacks:
    """Manages the stacks of one run. It deletes only stacks that are tagged with `run_name`."""

    def __init__(
        self, cloudformation: Any, run_name: str, timing: Timing, log: Callable[[str], None]
    ) -> None:
        self._cloudformation, self._timing, self._log = cloudformation, timing, log
        self._tag = {"Key": STACK_TAG, "Value": run_name}

    def find(self, name: str) -> Mapping[str, Any] | None:
        """Return the description of a stack, or None if the stack does not exist."""
        try:
            stacks = self._cloudformation.describe_stacks(StackName=name)["Stacks"]
        except ClientError as error:
            if "does not exist" in error.response["Error"]["Message"]:
                return None
            raise
        return stacks[0] if stacks else None

    def create(self, name: str, template: Mapping[str, str], parameters: Mapping[str, str]) -> None:
        """Create a stack and wait for it. `template` contains `TemplateBody` or `TemplateURL`.

        Raises:
            AcceptanceError: The creation failed. The message includes CloudFormation's reasons.
        """
        self._log(f"Creating stack {name}")
        self._cloudformation.create_stack(
            StackName=name,
            **template,
            Parameters=[{"ParameterKey": k, "ParameterValue": v} for k, v in parameters.items()],
            Capabilities=_CAPABILITIES,
            Tags=[self._tag],
            OnFailure="DO_NOTHING",
        )
        self._wait_until_deployed(name)

    def set_parameter(self, name: str, key: str, value: str) -> None:
        """Update one parameter of a stack and wait, unless the parameter already has the value."""
        stack = self.find(name) or {"Parameters": []}
        current = {p["ParameterKey"]: p["ParameterValue"] for p in stack["Parameters"]}
        if current.pop(key, None) == value:
            return
        self._log(f"Updating stack {name} with {key}={value}")
        unchanged = [{"ParameterKey": other, "UsePreviousValue": True} for other in current]
        self._cloudformation.update_stack(
            StackName=name,
            UsePreviousTemplate=True,
            Parameters=[*unchanged, {"ParameterKey": key, "ParameterValue": value}],
            Capabilities=_CAPABILITIES,
        )
        self._wait_until_deployed(name)

    def is_usable(self, name: str) -> bool:
        """Wait for any operation to finish, and return True if this run's stack is deployed."""
        self._timing.poll(
            lambda: not self._get_status(name).endswith("_IN_PROGRESS"), self._timing.stack_timeout
        )
        is_deployed = self._get_status(name) in {*_SUCCEEDED, "UPDATE_ROLLBACK_COMPLETE"}
        return is_deployed and self._tag in (self.find(name) or {}).get("Tags", [])

    def get_outputs(self, name: str) -> dict[str, str]:
        """Return the outputs of a stack. A stack that does not exist has none."""
        outputs = (self.find(name) or {}).get("Outputs", [])
        return {output["OutputKey"]: output["OutputValue"] for output in outputs}

    def get_resources(self, name: str) -> dict[str, str]:
        """Return the physical IDs of a stack's resources by logical ID."""
        resources = self._cloudformation.describe_stack_resources(StackName=name)["StackResources"]
        return {r["LogicalResourceId"]: r.get("PhysicalResourceId", "") for r in resources}

    def delete(self, name: str) -> None:
        """Delete a stack, if it exists, and wait.

        Raises:
            AcceptanceError: The stack does not belong to this run, or the deletion failed.
        """
        stack = self.find(name)
        if stack is None:
            return
        if self._tag not in stack.get("Tags", []):
            raise AcceptanceError(f"Stack {name} was not deleted because it lacks this run's tag")
        timeout = self._timing.stack_timeout
        # CloudFormation can delete a stack during its creation, but not during an update.
        self._timing.wait_for(lambda: not self._is_updating(name), f"{name} to update", timeout)
        self._log(f"Waiting for CloudFormation to delete stack {name}")
        for _ in range(_DELETE_ATTEMPTS):
            self._cloudformation.delete_stack(StackName=name)
            # For a moment, the status may still be that of the previous attempt.
            time.sleep(self._timing.fast_poll_interval)
            outcome = self._timing.wait_for(
                lambda: {"": "deleted", "DELETE_FAILED": "failed"}.get(self._get_status(name)),
                f"stack {name} to be deleted",
                timeout,
            )
            if outcome == "deleted":
                return
        raise AcceptanceError(f"Failed to delete stack {name}: {self._describe_failures(name)}")

    def _wait_until_deployed(self, name: str) -> None:
        def get_final_status() -> str | None:
            status = self._get_status(name)
            return None if status.endswith("_IN_PROGRESS") else status

        timeout = self._timing.stack_timeout
        status = self._timing.wait_for(get_final_status, f"stack {name} to deploy", timeout)
        if status not in _SUCCEEDED:
            raise AcceptanceError(f"Stack {name} is {status}: {self._describe_failures(name)}")

    def _is_updating(self, name: str) -> bool:
        status = self._get_status(name)
        return status.startswith("UPDATE_") and status.endswith("_IN_PROGRESS")

    def _get_status(self, name: str) -> str:
        """Return the status of a stack, or "" if the stack does not exist."""
        stack = self.find(name)
        if stack is None or stack["StackStatus"] == "DELETE_COMPLETE":
            return ""
        return str(stack["StackStatus"])

    def _describe_failures(self, name: str) -> str:
        events = self._cloudformation.describe_stack_events(StackName=name)["StackEvents"]
        failures = [
            f"{event['LogicalResourceId']}: {event.get('ResourceStatusReason', 'no reason given')}"
            for event in reversed(events)
            if event["ResourceStatus"].endswith("FAILED")
        ]
        return "; ".join(failures[:3]) or "CloudFormation gave no reason"
