"""EventBridge delivery: accept events, match them against rules and send them to targets.

Moto stores the buses, rules and targets, so that the API can describe them. Delivery is
asynchronous, and tests can drop, duplicate or delay events.
"""

from __future__ import annotations

import functools
import json
import logging
import random
import re
import time
import uuid
from typing import TYPE_CHECKING, Any

from moto.events.models import events_backends

from tools.lab.emulator import moto_services, patterns
from tools.lab.emulator.schedules import Schedules, parse_rate_minutes
from tools.lab.emulator.tampering import Tampering
from tools.lab.emulator.wire import Reply, Request, WireError

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from tools.lab.emulator.functions import Functions, PutMetric
    from tools.lab.emulator.scheduler import Scheduler

    Event = dict[str, Any]

_LOG = logging.getLogger(__name__)
MAX_ENTRIES = 10
MAX_BYTES = 256 * 1024
_TARGET_FIELDS = {"Id", "Arn", "RetryPolicy", "Input", "InputTransformer"}


class EventBridge:
    """The delivery engine of one account and region."""

    def __init__(
        self,
        account_id: str,
        region: str,
        functions: Functions,
        scheduler: Scheduler,
        *,
        send_to_queue: Callable[[str, str], None],
        publish: Callable[[str, str], None],
        put_metric: PutMetric,
        minute_seconds: float,
    ) -> None:
        self._account_id = account_id
        self._region = region
        self._functions = functions
        self._scheduler = scheduler
        self._send_to_queue = send_to_queue
        self._publish = publish
        self._put_metric = put_metric
        self._schedules = Schedules(scheduler, minute_seconds, self._fire_schedule)
        self._tamperings: list[Tampering] = []
        self.delivery_seconds: Callable[[], float] = lambda: 0.0
        self._subscribers: list[Callable[[str, Event], None]] = []

    def subscribe(self, callback: Callable[[str, Event], None]) -> None:
        """Call `callback(bus, event)` for every event that a bus accepted."""
        self._subscribers.append(callback)

    def tamper(
        self,
        *,
        drop: float = 0.0,
        duplicate: float = 0.0,
        delay_seconds: tuple[float, float] = (0.0, 0.0),
        match: Callable[[Event], bool] = lambda _build_event: True,
        seed: int = 0,
    ) -> Tampering:
        """Drop, duplicate or delay matching events. The same seed gives the same results."""
        tampering = Tampering(drop, duplicate, delay_seconds, match, random.Random(seed))  # noqa: S311
        self._tamperings.append(tampering)
        return tampering

    def emit(self, source: str, detail_type: str, detail: Any, resources: list[str]) -> str:
        """Put an AWS service event on the default bus and return its ID."""
        event = self._build_event(
            {"Source": source, "DetailType": detail_type, "Resources": resources}, detail
        )
        self._accept("default", event)
        return str(event["id"])

    def handle_request(self, request: Request) -> Reply | None:
        """Handle the operations that moto lacks or gets wrong. Return None to defer to moto.

        Raises:
            WireError: EventBridge would reject the request, or the emulator does not support it.
        """
        body = json.loads(request.body or b"{}")
        match request.operation:
            case "PutEvents":
                return _build_reply(self._put_events(body))
            case "TestEventPattern":
                pattern, event = json.loads(body["EventPattern"]), json.loads(body["Event"])
                _check_pattern(pattern)
                return _build_reply({"Result": patterns.matches(pattern, event)})
            case "PutRule":
                self._check_rule(body)
            case "PutTargets":
                for target in body["Targets"]:
                    self._check_target(target)
        return None

    def _check_rule(self, body: Mapping[str, Any]) -> None:
        if expression := body.get("ScheduleExpression"):
            if parse_rate_minutes(expression) is None or body.get("EventPattern"):
                raise _build_unsupported_error(f"a rule with the schedule {expression}")
            self._schedules.start(body["Name"], expression)
        else:
            _check_pattern(json.loads(body["EventPattern"]))

    def _check_target(self, target: Mapping[str, Any]) -> None:
        service = target["Arn"].split(":")[2]
        if service not in {"lambda", "sns", "sqs"}:
            raise _build_unsupported_error(f"a target in {service}")
        if unknown := set(target) - _TARGET_FIELDS:
            raise _build_unsupported_error(f"a target with {sorted(unknown)}")

    def _put_events(self, body: Mapping[str, Any]) -> dict[str, Any]:
        entries = body.get("Entries", [])
        if not 1 <= len(entries) <= MAX_ENTRIES:
            raise WireError("ValidationException", f"1 to {MAX_ENTRIES} entries are allowed")
        if sum(map(_count_entry_bytes, entries)) > MAX_BYTES:
            raise WireError("ValidationException", "Total size of the entries is over the limit.")
        results = [self._put_entry(entry) for entry in entries]
        failed = sum("ErrorCode" in result for result in results)
        return {"FailedEntryCount": failed, "Entries": results}

    def _put_entry(self, entry: Mapping[str, Any]) -> dict[str, str]:
        for name in ("Source", "DetailType", "Detail"):
            if not entry.get(name):
                return _build_failed_entry(
                    "InvalidArgument",
                    f"Parameter {name} is not valid. Reason: {name} is a required argument.",
                )
        if entry["Source"].startswith("aws."):
            return _build_failed_entry("NotAuthorizedForSource", "Not authorized for the source.")
        try:
            detail = json.loads(entry["Detail"])
        except ValueError:
            detail = None
        if not isinstance(detail, dict):
            return _build_failed_entry("MalformedDetail", "Detail is malformed.")
        bus = entry.get("EventBusName", "default").rpartition("/")[2]
        event = self._build_event(entry, detail)
        # EventBridge drops events for an unknown bus, but still reports success.
        if bus in self._get_backend().event_buses:
            self._accept(bus, event)
        return {"EventId": str(event["id"])}

    def _build_event(self, entry: Mapping[str, Any], detail: Any) -> Event:
        at = float(entry.get("Time") or time.time())
        return {
            "version": "0",
            "id": str(uuid.uuid4()),
            "detail-type": entry["DetailType"],
            "source": entry["Source"],
            "account": self._account_id,
            "time": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(at)),
            "region": self._region,
            "resources": list(entry.get("Resources", [])),
            "detail": detail,
        }

    def _get_backend(self) -> Any:
        return events_backends[self._account_id][self._region]

    def _accept(self, bus: str, event: Event) -> None:
        for subscriber in list(self._subscribers):
            subscriber(bus, event)
        with moto_services.get_lock("events"):
            deliveries = [
                (rule.arn, dict(target))
                for rule in self._get_backend().event_buses[bus].rules.values()
                if rule.state == "ENABLED"
                and rule.scheduled_expression is None
                and patterns.matches(_parse_pattern(rule.event_pattern.dump()), event)
                for target in rule.targets
            ]
        for rule_arn, target in deliveries:
            for seconds in self._draw_delays(event):
                self._scheduler.run(
                    seconds, functools.partial(self._deliver, rule_arn, target, event)
                )

    def _fire_schedule(self, name: str, expression: str) -> bool:
        """Deliver a scheduled event. Return False if the rule was rescheduled or deleted."""
        with moto_services.get_lock("events"):
            rule = self._get_backend().event_buses["default"].rules.get(name)
            if rule is None or rule.scheduled_expression != expression:
                return False
            targets = [dict(target) for target in rule.targets if rule.state == "ENABLED"]
        entry = {"Source": "aws.events", "DetailType": "Scheduled Event", "Resources": [rule.arn]}
        event = self._build_event(entry, {})
        for target in targets:
            self._deliver(rule.arn, target, event)
        return True

    def _draw_delays(self, event: Event) -> list[float]:
        """Return one delay for each delivery of an event, applying all tamperings in turn."""
        self._tamperings = [t for t in self._tamperings if t.active]
        delays = [self.delivery_seconds()]
        for tampering in self._tamperings:
            delays = [delay + extra for delay in delays for extra in tampering.delays(event)]
        return delays

    def _deliver(self, rule_arn: str, target: Mapping[str, Any], event: Event) -> None:
        arn = target["Arn"]
        try:
            payload = build_target_input(target, event)
        except ValueError:
            # AWS does not document whether the target receives invalid JSON. Assume the worse case,
            # in which it receives nothing.
            self._fail_delivery(rule_arn, target, event, "INVALID_JSON")
            return
        match arn.split(":")[2]:
            case "sqs":
                self._send_to_queue(arn, payload)
                return
            case "sns":
                self._publish(arn, payload)
                return
        error_code = self._functions.check_invoke_permission(arn, "events.amazonaws.com", rule_arn)
        if error_code is None:
            self._functions.invoke_async(arn, payload.encode())
            return
        self._fail_delivery(rule_arn, target, event, error_code)

    def _fail_delivery(
        self, rule_arn: str, target: Mapping[str, Any], event: Event, error_code: str
    ) -> None:
        """Count a permanent failure."""
        arn = target["Arn"]
        *bus, rule = rule_arn.partition(":rule/")[2].split("/")
        bus_dimension = {"EventBusName": bus[0]} if bus else {}
        self._put_metric("AWS/Events", "FailedInvocations", **bus_dimension, RuleName=rule)
        _LOG.warning("event %s is not delivered to %s: %s", event["id"], arn, error_code)


def build_target_input(target: Mapping[str, Any], event: Event) -> str:
    """Return the payload for a target, applying its Input or InputTransformer if it has one.

    Raises:
        ValueError: The transformed payload is not valid JSON.
    """
    transformer = target.get("InputTransformer")
    if transformer is None:
        return str(target.get("Input") or json.dumps(event))
    values: dict[str, Any] = {}
    for name, path in transformer.get("InputPathsMap", {}).items():
        field: Any = event
        for key in path.removeprefix("$.").split("."):
            field = field.get(key, "") if isinstance(field, dict) else ""
        values[name] = field
    template = str(transformer["InputTemplate"])

    def substitute(placeholder: re.Match[str]) -> str:
        """Return a placeholder's value. EventBridge does not escape strings inside quotes."""
        value = values.get(placeholder[1], placeholder[0])
        quoted = template[: placeholder.start()].replace('\\"', "").count('"') % 2
        return value if quoted and isinstance(value, str) else json.dumps(value)

    text = re.sub(r"<([A-Za-z0-9_.-]+)>", substitute, template)
    json.loads(text)
    return text


def _count_entry_bytes(entry: Mapping[str, Any]) -> int:
    """Return the size of an entry as EventBridge counts it.

    https://docs.aws.amazon.com/eventbridge/latest/userguide/eb-putevent-size.html
    """
    texts = [entry.get("Source", ""), entry.get("DetailType", ""), entry.get("Detail", "")]
    texts += entry.get("Resources", [])
    return sum(len(text.encode()) for text in texts) + (14 if "Time" in entry else 0)


@functools.lru_cache
def _parse_pattern(text: str) -> dict[str, Any]:
    pattern: dict[str, Any] = json.loads(text)
    return pattern


def _check_pattern(pattern: Any) -> None:
    try:
        patterns.check(pattern)
    except patterns.PatternError as error:
        raise WireError("InvalidEventPatternException", str(error)) from error


def _build_unsupported_error(feature: str) -> WireError:
    return WireError("NotImplemented", f"{feature} is not supported by the emulator", 501)


def _build_failed_entry(code: str, message: str) -> dict[str, str]:
    return {"ErrorCode": code, "ErrorMessage": message}


def _build_reply(body: Any) -> Reply:
    return Reply(200, {"Content-Type": "application/x-amz-json-1.1"}, json.dumps(body).encode())
