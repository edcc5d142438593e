"""Each minute: do the Elastic IPs answer from outside? Connects by TCP, and says nothing else.

With `TABLE`, the arbiter's, it leaves there what it saw, for the dashboard and the history.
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
"""Three attempts in thirteen seconds at most: a failover is over in that time, and no alarm."""


class UnreachableError(Exception):
    """An address did not answer; the message names each, and the function's error is the alarm."""


def read_targets(text: str) -> list[tuple[str, int]]:
    """`address:port`, separated by commas.

    Raises:
        ValueError: with every entry that is none.
    """
    targets, wrong = [], []
    for entry in filter(None, (part.strip() for part in text.split(","))):
        host, _, port = entry.rpartition(":")
        if host and port.isascii() and port.isdigit() and 0 < int(port) < 1 << 16:
            targets.append((host, int(port)))
        else:
            wrong.append(entry)
    if wrong or not targets:
        raise ValueError(f"TARGETS must be address:port, ..., not {', '.join(wrong) or 'empty'}")
    return targets


def failure(target: tuple[str, int]) -> str | None:
    """What the last attempt met; None once one got through."""
    why = ""
    for attempt in range(ATTEMPTS):
        if attempt:
            time.sleep(PAUSE_SECONDS)
        try:
            socket.create_connection(target, CONNECT_SECONDS).close()
        except OSError as error:
            why = f"{target[0]}:{target[1]}: {error.strerror or type(error).__name__}"
        else:
            return None
    return why


def note(looked: dict[str, str | None], now_ms: int) -> dict[str, Any]:
    """The update that keeps what was seen of each target, in one write.

    `looked` is the time of the check, `up` or `down` is when that state began, and `details` is
    the error of the last attempt.
    """
    names, values = dict[str, str](), {":now": {"N": str(now_ms)}}
    sets, gone = list[str](), list[str]()
    for number, (target, why) in enumerate(looked.items()):
        is_so, is_over = ("up", ["down", "details"]) if why is None else ("down", ["up"])
        at = ["looked", is_so] if why is None else ["looked", is_so, "details"]
        names |= {f"#{what}{number}": f"{target} {what}" for what in (*at, *is_over)}
        sets += [f"#looked{number} = :now"]
        sets += [f"#{is_so}{number} = if_not_exists(#{is_so}{number}, :now)"]
        gone += [f"#{what}{number}" for what in is_over]
        if why is not None:
            sets += [f"#details{number} = :details{number}"]
            values[f":details{number}"] = {"S": why}
    return {
        "Key": {"pk": {"S": "outside"}, "sk": {"S": "words"}},
        "UpdateExpression": f"SET {', '.join(sets)} REMOVE {', '.join(gone)}",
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


def lambda_handler(event: object, context: object) -> dict[str, int]:  # noqa: ARG001 - Lambda's form
    """Looks once at all of them, side by side.

    Raises:
        UnreachableError: at least one did not answer.
    """
    # As of before the connections: they may have gone where an address was until a moment ago.
    now_ms = time.time_ns() // 1_000_000
    with ThreadPoolExecutor(len(TARGETS)) as pool:
        looked = dict(
            zip((f"{ip}:{port}" for ip, port in TARGETS), pool.map(failure, TARGETS), strict=True)
        )
    if TABLE:
        try:
            dynamodb.update_item(TableName=TABLE, **note(looked, now_ms))
        except (BotoCoreError, ClientError):  # No fault of an address: the alarm is about those.
            logging.getLogger().exception("%s does not take what was seen", TABLE)
    failures = [why for why in looked.values() if why]
    if failures:
        raise UnreachableError("; ".join(failures))
    return {"reachable": len(TARGETS)}
