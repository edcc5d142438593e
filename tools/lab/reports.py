"""Hears each report of a node once, by whichever way it reached AWS."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable
from typing import Any

from tools.lab.emulator.cloud import AwsEmulator


def listen(aws: AwsEmulator, take: Callable[[dict[str, Any]], None]) -> None:
    """Gives `take` the detail of each report that comes by a bus or by the function's URL."""
    newest: dict[str, tuple[int, int]] = {}
    lock = threading.Lock()

    def hear(detail: dict[str, Any]) -> None:
        node, number = detail["instance_id"], (detail["incarnation"], detail["seq"])
        with lock:
            is_news = number > newest.get(node, (0, -1))
            newest[node] = max(number, newest.get(node, number))
        if is_news:
            take(detail)

    def hear_event(_bus: str, event: dict[str, Any]) -> None:
        if event.get("detail-type") == "Node Report":
            hear(event["detail"])

    aws.events.subscribe(hear_event)
    aws.subscribe_to_url_requests(lambda body: hear(json.loads(body)))
