"""A subscription to node reports that covers both transports and drops duplicates."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable
from typing import Any

from tools.lab.emulator.cloud import AwsEmulator


def listen(aws: AwsEmulator, callback: Callable[[dict[str, Any]], None]) -> None:
    """Call `callback` for each new report that arrives via EventBridge or the function URL."""
    newest: dict[str, tuple[int, int]] = {}
    lock = threading.Lock()

    def on_report(report: dict[str, Any]) -> None:
        node, position = report["instance_id"], (report["incarnation"], report["seq"])
        with lock:
            is_new = position > newest.get(node, (0, -1))
            newest[node] = max(position, newest.get(node, position))
        if is_new:
            callback(report)

    def on_event(_bus: str, event: dict[str, Any]) -> None:
        if event.get("detail-type") == "Node Report":
            on_report(event["detail"])

    aws.events.subscribe(on_event)
    aws.subscribe_to_url_requests(lambda body: on_report(json.loads(body)))
