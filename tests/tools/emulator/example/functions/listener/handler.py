"""A function that stores each event in the table, or fails if the event requests it."""

import json
import os
import sys
import time
from typing import Any

import boto3
from botocore.config import Config
from shared_module import GREETING  # type: ignore[import-not-found]

_CONFIG = Config(connect_timeout=1, read_timeout=1, retries={"total_max_attempts": 1})
_TABLE = boto3.client("dynamodb", config=_CONFIG)


def lambda_handler(event: dict[str, Any], _context: object) -> dict[str, Any]:
    """Perform the action in `detail.do`."""
    detail = event.get("detail", {})
    line = json.dumps({"level": "INFO", "message": GREETING, "id": event.get("id", "")})
    sys.stdout.write(line + "\n")
    action = detail.get("do", "write")
    if action == "raise":
        raise ValueError("requested failure")
    if action == "crash":
        os._exit(7)
    if action == "sleep":
        time.sleep(detail["seconds"])
    _TABLE.put_item(
        TableName=os.environ["TABLE"],
        Item={
            "pk": {"S": event.get("source", "none")},
            "sk": {"S": event.get("id", "none")},
            "detail": {"S": json.dumps(detail)},
        },
    )
    return {"pid": os.getpid(), "stage": os.environ["STAGE"]}
