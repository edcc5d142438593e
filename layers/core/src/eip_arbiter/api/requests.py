"""What all API actions share: their dependencies, payload validation, lookups and refusals."""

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
from eip_arbiter.health.models import Ec2Reader
from eip_arbiter.health.problems import FleetReader, HealthChecker
from eip_arbiter.ports import Committed, Conflict, Store, StoreError
from eip_arbiter.text import quote_untrusted, sanitize

A_NAME = "at most 64 letters, digits, dots, dashes and underscores"
SOME_TEXT = "at most 120 printable ASCII characters"
MOST_SHOWN = 3
KEY = re.compile(r"[\w./-]{1,160}\Z", re.ASCII)
DASHBOARDS_OWN = "widgetContext"
"""CloudWatch adds this field when a button of the dashboard calls the function.
https://docs.aws.amazon.com/AmazonCloudWatch/latest/monitoring/add_custom_widget_dashboard_about.html
"""

TRIES = 8
"""How often a verb is carried out from its beginning while other writes come first.

Three nodes that report at once overtake it two or three times; the last refusal is the answer.
"""


class RefusalCode(Enum):
    """Why a request was refused, for clients that react to it."""

    UNKNOWN_CLUSTER = "unknown_cluster"
    FORCE_REQUIRED = "force_required"
    DRY_RUN_INCONCLUSIVE = "dry_run_inconclusive"
    OTHER = "other"


class RefusedError(Exception):
    """A request that was not carried out; the message is for the operator.

    Attributes:
        code: Why the request was refused.
        reason: The message without its hint, so that a client can add a hint of its own.
    """

    def __init__(
        self, reason: str, code: RefusalCode = RefusalCode.OTHER, *, hint: str = ""
    ) -> None:
        super().__init__(f"{reason}; {hint}" if hint else reason)
        self.code, self.reason = code, reason

    def to_json(self) -> dict[str, Any]:
        """Return the response to the request."""
        response = {"outcome": "refused", "reason_code": self.code.value, "message": str(self)}
        if self.code in (RefusalCode.FORCE_REQUIRED, RefusalCode.DRY_RUN_INCONCLUSIVE):
            response["reason"] = self.reason
        return response


class ConflictError(RefusedError):
    """Somebody else's write came first, so nothing was done; asked again, the verb reads anew."""


class FleetStore(FleetReader, Protocol):
    """The reads and writes of the table that the API needs in addition to the arbiter's store."""

    def save_silences(self, cluster_id: str, until_ms: Mapping[str, int]) -> None:
        """Store when each silence ends, by problem key. A time of 0 ends the silence."""


@dataclass(frozen=True)
class Dependencies:
    """The services that the actions use.

    Attributes:
        arbiter: Reads and changes the state of a cluster.
        fleet: Reads the history and the reconciler's results, and saves silences.
        ec2: Reads the tags and runs the dry runs for `doctor`.
        cli_options: The options that select this stack in a suggested CLI command.
        sleep: Waits for a number of seconds between two polls of a failover request.
    """

    arbiter: Arbiter
    fleet: FleetStore
    ec2: Ec2Reader
    cli_options: str = ""
    sleep: Callable[[float], None] = time.sleep

    @property
    def checker(self) -> HealthChecker:
        """Return a health checker with the arbiter's policy and clock."""
        return HealthChecker(self.arbiter.policy, self.arbiter.clock, self.cli_options)


@dataclass
class Payload:
    """The fields of a request for one verb. All that is wrong is collected, and said at once.

    A field is known once it was read, so no list of them can differ from what the verb reads. An
    unknown one is refused: a mistyped `dry_run` must not move an address.

    Attributes:
        verb: The name of the action.
        payload: The event with which the function was invoked.
        invocation_id: Lambda's ID of the invocation, which is the default ID of a failover request.
    """

    verb: str
    payload: Mapping[str, Any]
    invocation_id: str
    _known: set[str] = field(default_factory=lambda: {"action"})
    _wrong: list[str] = field(default_factory=list)

    def has(self, name: str) -> bool:
        """Whether a field that may be left out is given."""
        self._known.add(name)
        return name in self.payload

    def wrong(self, problem: str) -> None:
        """Notes one problem."""
        self._wrong.append(problem)

    def name(self, name: str, says: str, default: str | None = None) -> str:
        """A name; `says` what of."""
        return self._text(name, NAME_PATTERN, f"it names {says}", A_NAME, default)

    def names(self, name: str) -> list[str]:
        """A list of names, empty where it is left out."""
        value = self.payload[name] if self.has(name) else []
        if isinstance(value, list) and all(isinstance(each, str) for each in value):
            return value
        self._is_wrong(name, "it is a list of names")
        return []

    @property
    def by(self) -> str:
        """The operator's name for the history, or "". `said` validates the field."""
        return sanitize(str(self.payload.get("by", "")))

    def author(self) -> str:
        """Who asks and why, as the history's line ends; empty if neither is said."""
        said = self.said()
        return f" ({said})" if said else ""

    def said(self) -> str:
        """Who asks and why; empty if neither is said."""
        by = self._text("by", TEXT_PATTERN, "it names who asks", SOME_TEXT, "")
        reason = self._text("reason", TEXT_PATTERN, "it says why", SOME_TEXT, "")
        return ": ".join(
            filter(None, (by and f"by {sanitize(by)}", reason and quote_untrusted(reason)))
        )

    def key(self, name: str) -> str:
        """The key of a problem."""
        return self._text(name, KEY, "it is a problem's key", "such as web/eip/down", None)

    def whole(self, name: str, low: int, high: int, default: int | None = None) -> int:
        """A whole number in the range."""
        value = self.payload[name] if self.has(name) else default
        # A bool is an int in Python, but not in JSON.
        if isinstance(value, int) and not isinstance(value, bool) and low <= value <= high:
            return value
        self._is_wrong(name, f"it is a whole number from {low} to {high}")
        return low

    def flag(self, name: str) -> bool:
        """A JSON boolean, false unless it is given."""
        value = self.payload[name] if self.has(name) else False
        if isinstance(value, bool):
            return value
        self._is_wrong(name, "it is true or false")
        return False

    def complete(self) -> None:
        """Ends the reading.

        Raises:
            RefusedError: with all that is wrong, unknown fields first.
        """
        unknown = sorted(self.payload.keys() - self._known - {DASHBOARDS_OWN})
        if unknown:
            names = ", ".join(format_untrusted(name) for name in unknown[:MOST_SHOWN])
            more = len(unknown) - MOST_SHOWN
            names += f" and {more} more" if more > 0 else ""
            knows = ", ".join(sorted(self._known - {"action"}))
            self._wrong.insert(0, f"{self.verb} does not know {names}: it knows {knows}")
        if self._wrong:
            raise RefusedError("; ".join(self._wrong))

    def _text(
        self, name: str, pattern: re.Pattern[str], means: str, bounds: str, default: str | None
    ) -> str:
        if not self.has(name) and default is not None:
            return default
        value = self.payload.get(name)
        if isinstance(value, str) and pattern.match(value):
            return value
        self._is_wrong(name, f"{means}, {bounds}" if name in self.payload else means)
        return ""

    def _is_wrong(self, name: str, means: str) -> None:
        what = (
            f"is {format_untrusted(self.payload[name])}" if name in self.payload else "is missing"
        )
        self.wrong(f"{name} {what}: {means}")


def load_cluster(store: Store, fields: Payload) -> ClusterState:
    """The state of the cluster that a request names; all its other fields were read before."""
    cluster = fields.name("cluster", "the cluster")
    fields.complete()
    try:
        snapshot = store.read(cluster)
    except StoreError as error:
        raise RefusedError(f"nothing was done, the state cannot be read: {error}") from error
    if snapshot is None or (snapshot.is_empty and fields.verb != "history"):
        raise RefusedError(
            f"no cluster {cluster!r} is known: none of its nodes has reported",
            RefusalCode.UNKNOWN_CLUSTER,
        )
    return snapshot


def find_address(snapshot: ClusterState, resource: str) -> Address:
    """The address of a resource; of the only one where none is named, else of `eip`.

    Raises:
        RefusedError: there is none.
    """
    known = snapshot.addresses
    resource = resource or (next(iter(known)) if len(known) == 1 else "eip")
    if resource not in known:
        has = f"; it has {', '.join(sorted(known))}" if known else ""
        raise RefusedError(f"{snapshot.cluster_id} has no address for {resource!r}{has}")
    return known[resource]


def find_node(snapshot: ClusterState, name: str) -> Node:
    """The node of a Pacemaker name or instance id."""
    named = snapshot.find_nodes(name)
    if not named:
        raise RefusedError(f"{snapshot.cluster_id} has no node {name!r}")
    if len(named) > 1:
        ids = " and ".join(sorted(node.instance_id for node in named))
        raise RefusedError(
            f"{name} is what {ids} call themselves: say which one by its instance id "
            "(`remove-node` takes out one that is no more)"
        )
    return named[0]


def require_committed(outcome: Committed | Conflict) -> ClusterState:
    """The state after a write; refuses where somebody else wrote first.

    Raises:
        OvertakenError: nothing was written.
        StoreUnansweredError: nobody can tell any more whether it was written.
    """
    if isinstance(outcome, Committed):
        return outcome.state
    if outcome.may_have_committed:
        raise StoreError("DynamoDB's first answer was lost, and others wrote since")
    raise ConflictError("the state changed meanwhile and nothing was done; ask again")
