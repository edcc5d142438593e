"""A function that echoes its event, or fails or waits if the event requests it."""

import os
import time
from pathlib import Path
from typing import Any


def lambda_handler(event: dict[str, Any], context: Any) -> dict[str, Any]:
    """Return the event, the process ID and the function name."""
    if event.get("do") == "raise":
        raise ValueError("requested failure")
    if event.get("do") == "crash":
        os._exit(7)
    if event.get("do") == "segfault":
        os.kill(os.getpid(), 9)
    while "until_file" in event and not Path(event["until_file"]).exists():
        time.sleep(0.02)
    time.sleep(event.get("seconds", 0))
    return {"event": event, "pid": os.getpid(), "name": context.function_name}
