"""Captures the log of agent components that run in the test's own process."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from typing import Any

from eip_agent.log import PACKAGE_LOGGER, format_record


def capture_log(convert: Callable[[logging.LogRecord], Any] = format_record) -> list[Any]:
    """Return a list that receives each record from level info up, until the next capture starts.

    Records from threads that earlier tests left running are ignored.
    """
    entries: list[Any] = []
    ignored = set(threading.enumerate()) - {threading.current_thread()}

    class Handler(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            if threading.current_thread() not in ignored:
                entries.append(convert(record))

    PACKAGE_LOGGER.setLevel(logging.INFO)
    PACKAGE_LOGGER.handlers = [Handler()]
    return entries


def get_fields(record: logging.LogRecord) -> dict[str, Any]:
    """Return the fields of a record, and its level under the key "level"."""
    return {"level": record.levelno, **vars(record)["fields"]}


def format_without_details(record: logging.LogRecord) -> str:
    """Return the line up to its reason or duration, which depend on the machine."""
    return format_record(record).split("  reason=")[0].split("  after_seconds=")[0]
