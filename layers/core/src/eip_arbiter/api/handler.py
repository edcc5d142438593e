"""The handler for operators' requests. `events/invoke/` has sample payloads."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

from eip_contract.validation import format_untrusted

from eip_arbiter.api import commands, failover, queries
from eip_arbiter.api.requests import TRIES, ConflictError, Dependencies, Payload, RefusedError
from eip_arbiter.ports import LambdaContext, StoreError


@dataclass(frozen=True)
class Action:
    """An action that operators can request.

    Attributes:
        run: Validates the payload, runs the action and returns the response.
        is_read_only: True if the action writes nothing. A DynamoDB error is then a refusal. For
            other actions the outcome is `unknown`, because a write may have succeeded.
    """

    run: Callable[[Dependencies, Payload], dict[str, Any]]
    is_read_only: bool = False


ACTIONS = {
    "list": Action(queries.list_clusters, is_read_only=True),
    "status": Action(queries.get_status, is_read_only=True),
    "history": Action(queries.get_history, is_read_only=True),
    "plan": Action(queries.plan_failover, is_read_only=True),
    "doctor": Action(queries.run_doctor, is_read_only=True),
    "failover": Action(failover.request_failover),
    "switchover": Action(failover.request_failover),
    "cancel": Action(failover.cancel),
    "move-ip": Action(failover.move_ip),
    "pause": Action(commands.pause),
    "resume": Action(commands.resume),
    "silence": Action(commands.silence),
    "remove-node": Action(commands.remove_node),
    "leave": Action(commands.leave),
}


@dataclass(frozen=True)
class ApiHandler:
    """Handles direct invocations from the CLI, the dashboard and scripts.

    Attributes:
        dependencies: The services that the actions use.
    """

    dependencies: Dependencies

    def __call__(self, event: Any, context: LambdaContext) -> dict[str, Any]:
        """Run one request and return its response. A refused request changes nothing."""
        try:
            return dispatch(self.dependencies, event, context)
        except RefusedError as refused:
            self.dependencies.arbiter.telemetry.warning("Request refused", error=str(refused))
            return refused.to_json()


def dispatch(deps: Dependencies, event: Any, context: LambdaContext) -> dict[str, Any]:
    """Run the action that an event names. After a write conflict, run it again from the start.

    Raises:
        RefusedError: The action is unknown, the payload is invalid, or the action is not possible.
    """
    name = event.get("action") if isinstance(event, dict) else None
    if not isinstance(name, str) or name not in ACTIONS:
        what = "missing" if name is None else format_untrusted(name)
        raise RefusedError(f"the action is {what}: it is one of {', '.join(sorted(ACTIONS))}")
    action = ACTIONS[name]
    arbiter = deps.arbiter.for_invocation(context.get_remaining_time_in_millis())
    deps = replace(deps, arbiter=arbiter)
    try:
        for _ in range(TRIES - 1):
            with suppress(ConflictError):
                return action.run(deps, Payload(name, event, context.aws_request_id))
        return action.run(deps, Payload(name, event, context.aws_request_id))
    except StoreError as error:
        if action.is_read_only:
            raise RefusedError(f"the table cannot be read: {error}") from error
        message = f"{name} may or may not have been done ({error}); `status` and `history` tell"
        arbiter.telemetry.error("Request outcome is unknown", action=name, error=str(error))
        return {"outcome": "unknown", "message": message}
