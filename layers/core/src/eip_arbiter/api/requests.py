"""Code that all API actions share: dependencies, request validation, lookups and errors.

An action reads its fields from a `Payload`, loads the cluster's state from DynamoDB, and then
either returns a response or raises `RefusedError`.

Terms:
    arbiter: The control plane, which decides which node of a cluster gets each floating IP.
    address: A floating IP, identified by the name of the Pacemaker resource that manages it.
    reconciler: The scheduled function that checks every cluster for problems once a minute.
    silence: A period during which no alerts are sent for one problem, or only DOWN alerts are sent
        for a cluster.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, Protocol

from eip_contract.validation import NAME_PATTERN, TEXT_PATTERN, format_untrusted

from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.decision.models import Address, ClusterState, Node
from eip_arbiter.health.checker import FleetReader, HealthChecker
from eip_arbiter.health.models import Ec2Reader
from eip_arbiter.ports import Committed, Conflict, Store, StoreError
from eip_arbiter.text import MANUAL_MOVE_ADVICE, quote_untrusted, sanitize

NAME_FORMAT = "at most 64 letters, digits, dots, dashes and underscores"
"""The description of `NAME_PATTERN` in error messages."""

TEXT_FORMAT = "at most 120 printable ASCII characters"
"""The description of `TEXT_PATTERN` in error messages."""

PROBLEM_KEY_PATTERN = re.compile(r"[\w./-]{1,160}\Z", re.ASCII)
"""Matches the key of a problem: the cluster and the kind, joined by "/"."""

TOKEN_PATTERN = re.compile(r"\d{13}#[\w#*.-]{1,160}\Z", re.ASCII)
"""Matches a pagination token, which is the `position` of a history entry."""

MAX_LISTED_FIELDS = 3
"""How many unknown fields an error message names. The limit keeps the message short."""

MAX_ATTEMPTS = 8
"""How many times an action runs before a write conflict is returned to the caller as a refusal.

Three nodes that report at the same time can cause two or three conflicts in a row.
"""


class RefusalCode(Enum):
    """The reason for a refusal, as a code that clients can act on.

    Attributes:
        UNKNOWN_CLUSTER: No node of the requested cluster has reported.
        FORCE_REQUIRED: The target node failed a check that `force` overrides.
        DRY_RUN_INCONCLUSIVE: EC2 neither allowed nor denied a dry run. `force` overrides this too.
        ACTIVE_NODE_UNHEALTHY: A switchover found no healthy active node that the target can reach.
            `force` does not override this, but a failover does not need the active node.
        UNAVAILABLE: DynamoDB could not be read, so the request was not evaluated.
        OTHER: Any other reason.
    """

    UNKNOWN_CLUSTER = "unknown_cluster"
    FORCE_REQUIRED = "force_required"
    DRY_RUN_INCONCLUSIVE = "dry_run_inconclusive"
    ACTIVE_NODE_UNHEALTHY = "active_node_unhealthy"
    UNAVAILABLE = "unavailable"
    OTHER = "other"


class RefusedError(Exception):
    """The request is invalid or cannot be run. The message is shown to the operator.

    The message consists of the reason and an optional hint that tells the operator what to do.

    Attributes:
        code: The kind of refusal, for programs.
        reason: The message without the hint, so that a client can add its own hint.
    """

    def __init__(
        self, reason: str, code: RefusalCode = RefusalCode.OTHER, *, hint: str = ""
    ) -> None:
        super().__init__(f"{reason}; {hint}" if hint else reason)
        self.code, self.reason = code, reason

    def to_json(self) -> dict[str, Any]:
        """Return the API response, which always has the code and the full message.

        If the message has a hint, the response also has the message without that hint, under the
        key `reason`.
        """
        response = {"outcome": "refused", "reason_code": self.code.value, "message": str(self)}
        if self.reason != str(self):
            response["reason"] = self.reason
        return response


class ConflictError(RefusedError):
    """A write was rejected because the state changed after it was read. A retry is safe."""


class UnavailableError(RefusedError):
    """DynamoDB could not be read, and nothing was changed. A retry is safe."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"{reason}. {MANUAL_MOVE_ADVICE}", RefusalCode.UNAVAILABLE)
        self.reason = reason


class FleetStore(FleetReader, Protocol):
    """Table access that the API needs beyond a cluster's state: history, checks and silences."""

    def save_silences(self, cluster_id: str, until_ms: Mapping[str, int]) -> None:
        """Store the end time of each silence, by problem key. A time of 0 removes the silence."""


@dataclass(frozen=True)
class Dependencies:
    """The services that the actions use.

    Attributes:
        arbiter: Reads and changes the state of a cluster.
        fleet: Reads the history and the reconciler's results, and saves silences.
        ec2: Reads EC2 tags and runs EC2 dry runs for the `doctor` action.
        cli_options: The options to append to suggested CLI commands so that they use this stack.
        sleep: Waits for the given number of seconds. Tests replace this function.
        check_subscriptions: Returns the warnings of `doctor` about the recipients of alerts.
    """

    arbiter: Arbiter
    fleet: FleetStore
    ec2: Ec2Reader
    cli_options: str = ""
    sleep: Callable[[float], None] = time.sleep
    check_subscriptions: Callable[[], list[dict[str, str]]] = list

    @property
    def checker(self) -> HealthChecker:
        """Return a health checker that uses the arbiter's timeouts and clock."""
        return HealthChecker(self.arbiter.policy, self.arbiter.clock, self.cli_options)


@dataclass
class Payload:
    """Reads and validates the fields of one request.

    If a field is invalid, the `read_*` methods record an error and return a placeholder. The action
    must read all of its fields and then call `validate`, which reports all errors together.

    `validate` also rejects every field that the action did not read. If such fields were ignored, a
    request with a misspelled `dry_run` would cause a real move. Tracking the reads avoids a
    separate list of allowed fields, which could get out of date.

    Attributes:
        action: The name of the requested action.
        event: The event with which the function was invoked.
        invocation_id: Lambda's request ID, which is the default ID of a failover request.
    """

    action: str
    event: Mapping[str, Any]
    invocation_id: str
    _allowed_fields: set[str] = field(default_factory=lambda: {"action"})
    _errors: list[str] = field(default_factory=list)

    def has_field(self, name: str) -> bool:
        """Return True if the request contains the field, and mark the field as allowed."""
        self._allowed_fields.add(name)
        return name in self.event

    def add_error(self, message: str) -> None:
        """Record an error for `validate` to report."""
        self._errors.append(message)

    def read_name(self, name: str, description: str, default: str | None = None) -> str:
        """Return a field that contains a name or an ID, such as a node name.

        Args:
            name: The name of the field.
            description: The expected value, for the error message, such as "a cluster name".
            default: The value to return if the field is missing. If None, the field is required.
        """
        return self._read_string(name, NAME_PATTERN, description, NAME_FORMAT, default)

    @property
    def operator(self) -> str:
        """Return the operator's name from the `by` field, or "" if the field is missing.

        This property does not validate the field; `read_audit_suffix` does.
        """
        return sanitize(str(self.event.get("by", "")))

    def read_audit_suffix(self) -> str:
        """Return the optional fields `by` and `reason` as a suffix for a history message.

        An example is ` (by alice: "kernel update")`. The suffix is empty if both are missing.
        """
        by = self._read_string("by", TEXT_PATTERN, "the operator's name", TEXT_FORMAT, "")
        reason = self._read_string("reason", TEXT_PATTERN, "an explanation", TEXT_FORMAT, "")
        # A missing field yields an empty part, which `filter` removes.
        parts = (by and f"by {sanitize(by)}", reason and quote_untrusted(reason))
        note = ": ".join(filter(None, parts))
        return f" ({note})" if note else ""

    def read_problem_key(self, name: str) -> str:
        """Return a field that contains a problem's key as `status` lists it, or "" if missing."""
        example = "such as web/down"
        return self._read_string(name, PROBLEM_KEY_PATTERN, "a problem key", example, "")

    def read_token(self, name: str) -> str:
        """Return a field that contains a pagination token, or "" if it is missing."""
        return self._read_string(name, TOKEN_PATTERN, "a token", "as in the last response", "")

    def read_int(self, name: str, minimum: int, maximum: int, default: int | None = None) -> int:
        """Return an integer field, which must be from `minimum` to `maximum` inclusive.

        If `default` is None, the field is required.
        """
        value = self.event[name] if self.has_field(name) else default
        # Python treats True and False as integers, so exclude them explicitly.
        if isinstance(value, int) and not isinstance(value, bool) and minimum <= value <= maximum:
            return value
        self._add_field_error(name, f"an integer from {minimum} to {maximum}")
        return minimum

    def read_bool(self, name: str) -> bool:
        """Return a Boolean field, or False if it is missing."""
        value = self.event[name] if self.has_field(name) else False
        if isinstance(value, bool):
            return value
        self._add_field_error(name, "true or false")
        return False

    def validate(self) -> None:
        """Check the request after the action has read all of its fields.

        Raises:
            RefusedError: A field is unknown, missing or invalid. The message lists all errors,
                starting with the unknown fields.
        """
        # This also refuses every call from a CloudWatch custom widget, because CloudWatch adds the
        # field `widgetContext`. Anyone who can edit a dashboard could otherwise make a widget run
        # an action with the viewer's permissions.
        unknown = sorted(self.event.keys() - self._allowed_fields)
        if unknown:
            names = ", ".join(format_untrusted(name) for name in unknown[:MAX_LISTED_FIELDS])
            omitted_count = len(unknown) - MAX_LISTED_FIELDS
            names += f" and {omitted_count} more" if omitted_count > 0 else ""
            allowed = ", ".join(sorted(self._allowed_fields - {"action"}))
            self._errors.insert(0, f"{self.action} does not accept {names}: it accepts {allowed}")
        if self._errors:
            raise RefusedError("; ".join(self._errors))

    def _read_string(
        self, name: str, pattern: re.Pattern[str], description: str, hint: str, default: str | None
    ) -> str:
        """Return a string field. If the field is invalid, record an error and return "".

        Args:
            name: The name of the field.
            pattern: The pattern that the value must match.
            description: The expected value, for the error message.
            hint: The valid format. The error message includes it unless the field is missing.
            default: The value to return if the field is missing. If None, the field is required.
        """
        if not self.has_field(name) and default is not None:
            return default
        value = self.event.get(name)
        if isinstance(value, str) and pattern.match(value):
            return value
        self._add_field_error(name, f"{description}, {hint}" if name in self.event else description)
        return ""

    def _add_field_error(self, name: str, expected: str) -> None:
        """Record an error that shows the field's actual value and describes the expected value."""
        actual = format_untrusted(self.event[name]) if name in self.event else "missing"
        self.add_error(f"{name} is {actual}: expected {expected}")


def load_cluster(store: Store, payload: Payload) -> ClusterState:
    """Read the `cluster` field, validate the whole request, and return that cluster's state.

    The caller must read all other request fields first, because validation treats any field that
    has not been read as unknown and refuses the request.

    Raises:
        RefusedError: The request is invalid, the table is unreadable, or the cluster is unknown.
    """
    cluster_id = payload.read_name("cluster", "a cluster name")
    payload.validate()
    try:
        state = store.read(cluster_id)
    except StoreError as error:
        raise UnavailableError(
            f"cannot read the cluster state: {error}; nothing was done"
        ) from error
    # A cluster is unknown if it has no state, or if the `leave` action has emptied its state.
    # `leave` keeps the history, so the `history` action still accepts an empty state.
    if state is None or (state.is_empty and payload.action != "history"):
        message = f"unknown cluster {cluster_id!r}: none of its nodes has reported"
        raise RefusedError(message, RefusalCode.UNKNOWN_CLUSTER)
    return state


def find_address(state: ClusterState, resource: str) -> Address:
    """Return the floating IP that follows the named Pacemaker resource.

    An empty `resource` selects a default. If the cluster has exactly one floating IP, the default
    is that IP. Otherwise, the default is the IP of the resource named `eip`.

    Raises:
        RefusedError: The cluster has no floating IP for the resource.
    """
    addresses = state.addresses
    resource = resource or (next(iter(addresses)) if len(addresses) == 1 else "eip")
    if resource not in addresses:
        choices = f"; it has {', '.join(sorted(addresses))}" if addresses else ""
        raise RefusedError(f"{state.cluster_id} has no address for {resource!r}{choices}")
    return addresses[resource]


def find_node(state: ClusterState, name: str) -> Node:
    """Return the node that has the given Pacemaker node name or EC2 instance ID.

    Raises:
        RefusedError: No node matches, or several instances report the same node name.
    """
    matches = state.find_nodes(name)
    if not matches:
        raise RefusedError(f"{state.cluster_id} has no node {name!r}")
    if len(matches) > 1:
        instance_ids = " and ".join(sorted(node.instance_id for node in matches))
        raise RefusedError(
            f"{instance_ids} report the same node name {name}: specify an instance ID instead "
            "(use `remove-node` to remove an instance that no longer exists)"
        )
    return matches[0]


def require_committed(outcome: Committed | Conflict) -> ClusterState:
    """Return the new state if a conditional write succeeded, and raise an error otherwise.

    Raises:
        ConflictError: A concurrent write came first, so this write changed nothing.
        StoreError: The write might have succeeded. DynamoDB's response was lost, so the client
            retried the write. By then, another writer had changed the state, so the retry could
            not determine whether the first attempt was applied.
    """
    if isinstance(outcome, Committed):
        return outcome.state
    if outcome.may_have_committed:
        raise StoreError("DynamoDB's response was lost, and the state has changed since")
    raise ConflictError("the state changed concurrently and nothing was done; try again")
