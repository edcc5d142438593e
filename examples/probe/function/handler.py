"""A Lambda function that checks every minute whether the Elastic IPs accept TCP connections.

The probe sends no data. If `TABLE` names the arbiter's table, the probe stores its results there
for the dashboard and the history.
"""

from __future__ import annotations

import logging
import os
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

ATTEMPTS = 3
CONNECT_SECONDS = 3.0
PAUSE_SECONDS = 2.0
"""The attempts span up to 13 seconds, so that a normal failover does not trigger the alarm."""


class UnreachableError(Exception):
    """At least one target is unreachable. The alarm counts the resulting function errors."""


def read_targets(text: str) -> list[tuple[str, int]]:
    """Parse a comma-separated list of `address:port` entries.

    Raises:
        ValueError: The list is empty or has invalid entries, which the message names.
    """
    targets, invalid = [], []
    for entry in filter(None, (part.strip() for part in text.split(","))):
        host, _, port = entry.rpartition(":")
        if host and port.isascii() and port.isdigit() and 0 < int(port) < 1 << 16:
            targets.append((host, int(port)))
        else:
            invalid.append(entry)
    if invalid or not targets:
        raise ValueError(f"TARGETS must be address:port, ..., not {', '.join(invalid) or 'empty'}")
    return targets


def check_target(target: tuple[str, int]) -> str | None:
    """Return None if a connection attempt succeeds, or else the error of the last attempt."""
    details = ""
    for attempt in range(ATTEMPTS):
        if attempt:
            time.sleep(PAUSE_SECONDS)
        try:
            socket.create_connection(target, CONNECT_SECONDS).close()
        except OSError as error:
            details = f"{target[0]}:{target[1]}: {error.strerror or type(error).__name__}"
        else:
            return None
    return details


def build_update(results: dict[str, str | None], now_ms: int) -> dict[str, Any]:
    """Return the UpdateItem arguments that store the results for all targets in one write.

    `looked` is the time of the check, `up` or `down` is when that state began, and `details` is
    the error of the last attempt.
    """
    names, values = dict[str, str](), {":now": {"N": str(now_ms)}}
    assignments, removals = list[str](), list[str]()
    for number, (target, details) in enumerate(results.items()):
        state, obsolete = ("up", ["down", "details"]) if details is None else ("down", ["up"])
        current = ["looked", state] if details is None else ["looked", state, "details"]
        names |= {f"#{field}{number}": f"{target} {field}" for field in (*current, *obsolete)}
        assignments += [f"#looked{number} = :now"]
        assignments += [f"#{state}{number} = if_not_exists(#{state}{number}, :now)"]
        removals += [f"#{field}{number}" for field in obsolete]
        if details is not None:
            assignments += [f"#details{number} = :details{number}"]
            values[f":details{number}"] = {"S": details}
    return {
        "Key": {"pk": {"S": "outside"}, "sk": {"S": "words"}},
        "UpdateExpression": f"SET {', '.join(assignments)} REMOVE {', '.join(removals)}",
        "ExpressionAttributeNames": names,
        "ExpressionAttributeValues": values,
    }


TARGETS = read_targets(os.environ["TARGETS"])
TABLE = os.environ.get("TABLE", "")
if TABLE:
    import boto3
    from botocore.config import Config
    from botocore.exceptions import BotoCoreError, ClientError

    dynamodb = boto3.client(
        "dynamodb",
        config=Config(connect_timeout=1, read_timeout=2, retries={"total_max_attempts": 2}),
    )


def lambda_handler(event: object, context: object) -> dict[str, int]:  # noqa: ARG001 - Lambda's signature
    """Check all targets in parallel.

    Raises:
        UnreachableError: At least one target is unreachable.
    """
    # Record the start time, because a connection may reach the old node just before a failover.
    now_ms = time.time_ns() // 1_000_000
    with ThreadPoolExecutor(len(TARGETS)) as pool:
        results = dict(
            zip(
                (f"{ip}:{port}" for ip, port in TARGETS),
                pool.map(check_target, TARGETS),
                strict=True,
            )
        )
    if TABLE:
        try:
            dynamodb.update_item(TableName=TABLE, **build_update(results, now_ms))
        except (BotoCoreError, ClientError):  # A failed write must not trigger the alarm.
            logging.getLogger().exception("Cannot store the probe results in %s", TABLE)
    failures = [details for details in results.values() if details]
    if failures:
        raise UnreachableError("; ".join(failures))
    return {"reachable": len(TARGETS)}
