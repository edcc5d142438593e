"""Helpers to inspect Lambda invocations: their log lines and metrics."""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Callable
from typing import Any

from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.runtime import Invocation

Item = dict[str, Any]


class Invocations:
    """Records finished invocations, so that a test can wait for the one that it caused."""

    def __init__(self, aws: AwsEmulator) -> None:
        self._ended: list[tuple[Any, Invocation]] = []
        self._news = threading.Condition()
        aws.subscribe_to_invocations(self._record)

    def _record(self, invocation: Invocation) -> None:
        with self._news:
            self._ended.append((json.loads(invocation.payload), invocation))
            self._news.notify_all()

    def list_matching(self, wanted: Callable[[Any], bool]) -> list[Invocation]:
        """Return the invocations whose payload satisfies `wanted`, in order of completion."""
        return [invocation for payload, invocation in self._ended if wanted(payload)]

    def wait(
        self, wanted: Callable[[Any], bool], count: int = 1, seconds: float = 20
    ) -> list[Invocation]:
        """Wait until `count` matching invocations have finished, and fail on a timeout."""
        with self._news:
            done = self._news.wait_for(lambda: len(self.list_matching(wanted)) >= count, seconds)
        finished = self.list_matching(wanted)
        assert done, f"{len(finished)} of {count} invocations ended within {seconds} s"
        return finished

    @staticmethod
    def eventually(fetch: Callable[[], list[Item]], seconds: float = 5) -> list[Item]:
        """Poll `fetch` until it returns a nonempty result, and return that result.

        Use this for side effects that follow an invocation and have no completion signal.
        """
        deadline = time.monotonic() + seconds
        while not (result := fetch()):
            assert time.monotonic() < deadline, f"no result within {seconds} s"
            time.sleep(0.01)
        return result

    def of_event(self, event_id: str, count: int = 1) -> list[Invocation]:
        """Wait for the invocations that processed one event."""
        return self.wait(lambda payload: _id(payload) == event_id, count)


def _id(payload: Any) -> Any:
    return payload.get("id") if isinstance(payload, dict) else None


def list_reasons(invocation: Invocation) -> list[str]:
    """Return the names of the reasons in an invocation's log lines, in order."""
    return [line.data["rule"] for line in invocation.logs if line.data and "rule" in line.data]


def messages(invocation: Invocation) -> str:
    """Return the message, details and error of each log line of an invocation."""
    keys = ("message", "details", "error")
    return "\n".join(
        ": ".join(line[key] for key in keys if key in line) for line in lines(invocation)
    )


def lines(invocation: Invocation, level: str = "*") -> list[Item]:
    """Return an invocation's log lines, excluding metrics."""
    logged = [line.data for line in invocation.logs if line.data and "message" in line.data]
    return [line for line in logged if level in ("*", line["level"])]


def metrics(invocation: Invocation) -> list[tuple[str, str, str, float]]:
    """Return an invocation's embedded metrics as (name, dimension, dimension value, value)."""
    result = []
    for line in invocation.logs:
        for directive in (line.data or {}).get("_aws", {}).get("CloudWatchMetrics", []):
            assert line.data is not None
            ((dimension,),) = directive["Dimensions"]
            for metric in directive["Metrics"]:
                value = line.data[metric["Name"]]
                amount = value[0] if isinstance(value, list) else value
                result.append((metric["Name"], dimension, line.data[dimension], amount))
    return result


def assert_refused(response: Item) -> str:
    """Assert that an API response is a refusal, and return its message."""
    assert response["outcome"] == "refused"
    assert response.keys() - {"reason"} == {"outcome", "reason_code", "message"}
    return str(response["message"])
