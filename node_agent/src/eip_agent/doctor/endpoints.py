"""Tries the ways to the control plane: AWS's services by their names, and the function's URL."""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Any

from eip_agent.calls.aws import Clock, Endpoint, Keys
from eip_agent.calls.channel import Channel, ExchangeError
from eip_agent.calls.ways import Ways
from eip_agent.doctor.finding import Finding, failure, note, ok, warning
from eip_agent.doctor.remedies import remedy
from eip_agent.settings import Settings

SERVICES = {"events": "EventBridge", "dynamodb": "DynamoDB"}
_OVERTAKEN = "stale"
"""The function's reason for refusing a report after which the agent has sent another."""


def try_endpoints(findings: list[Finding], settings: Settings) -> dict[str, Channel]:
    """Tries both services by all their ways; the channel of the first that answers for each."""
    reached: dict[str, Channel] = {}
    for service, name in SERVICES.items():
        failed: list[tuple[str, str]] = []
        for way in Ways(service, settings).order():
            seconds = settings.connect_seconds, settings.read_seconds
            channel = Channel(way.url, *seconds, way.family, way.proxy)
            began = time.monotonic()
            try:
                channel.request("GET", "/", None, {})
            except ExchangeError as error:
                failed.append((str(error), remedy(str(error), service)))
                continue
            milliseconds = (time.monotonic() - began) * 1000
            text = f"{channel.host} answers in {milliseconds:.0f} ms"
            findings.append(ok(f"{name} endpoint", text))
            reached[service] = channel
            break
        judge = warning if service in reached else failure
        findings += [judge(f"{name} endpoint", text, todo) for text, todo in failed]
    return reached


def try_second_way(settings: Settings, keyring: Keys, answer: Mapping[str, Any] | None) -> Finding:
    """Sends the agent's last report once more: it changes nothing, and the state comes back."""
    check, report = "Function URL", (answer or {}).get("report")
    if not settings.function_url:
        text = "there is none: while EventBridge does not deliver, no failover works"
        return note(check, text, "set `function_url` to the stack's output FunctionUrl")
    if not report:
        return note(check, "it is tried with the agent's last report, and there is none")
    taken = ok(check, "the function's URL takes reports and answers with the state")
    try:
        Endpoint("lambda", "", settings, keyring, Clock()).call("", report)
    except ExchangeError as error:
        if str(error).startswith(_OVERTAKEN):
            return taken
        text = f"the function's URL does not take reports: {error}"
        todo = "compare `function_url` with the stack's output FunctionUrl; the way there is the"
        todo += " internet's, and the role needs the stack's node policy"
        return warning(check, text, todo)
    return taken
