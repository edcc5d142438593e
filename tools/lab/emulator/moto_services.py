"""Forwarding of requests to the services that moto implements.

Moto is not thread-safe, so each service has a lock. The lock also makes DynamoDB's conditional
writes atomic, as they are on AWS.
"""

from __future__ import annotations

import collections
import os
import threading
from typing import Any

from botocore.awsrequest import AWSPreparedRequest
from botocore.compat import HTTPHeaders
from moto.backends import get_backend
from moto.core.botocore_stubber import BotocoreStubber
from moto.core.model_instances import reset_model_data

from tools.lab.emulator import moto_speedups
from tools.lab.emulator.wire import Reply, Request, WireError

# Maps each supported service to its host name prefix in moto. STS is left out on purpose, because
# moto would return the wrong caller identity.
SERVICES = {
    "cloudwatch": "monitoring",
    "dynamodb": "dynamodb",
    "ec2": "ec2",
    "events": "events",
    "iam": "iam",
    "logs": "logs",
    "secretsmanager": "secretsmanager",
    "sns": "sns",
    "sqs": "sqs",
}

# No image is ever booted. Moto would build hundreds at each reset, and search them for each node.
os.environ["MOTO_EC2_LOAD_DEFAULT_AMIS"] = "false"

_locks: dict[str, threading.RLock] = collections.defaultdict(threading.RLock)
_stubber = BotocoreStubber()
_caller = threading.local()

moto_speedups.install()


def get_lock(service: str) -> threading.RLock:
    """Return the lock that protects a service's state in moto."""
    return _locks[service]


def current_principal() -> str:
    """Return the principal whose request this thread is handling, or "lab" if there is none."""
    return str(getattr(_caller, "principal", "lab"))


def reset() -> None:
    """Clear moto's state, which is global to the process."""
    for service in SERVICES:
        backends: Any = get_backend(service)  # type: ignore[call-overload]
        with get_lock(service):
            backends.reset()
    reset_model_data()


def call(request: Request, account_id: str) -> Reply:
    """Forward a request to moto.

    Raises:
        WireError: Moto does not implement the operation.
    """
    host = f"https://{SERVICES[request.service]}.{request.region}.amazonaws.com"
    headers = HTTPHeaders()
    for name, value in request.headers.items():
        if name != "host":
            headers[name] = value
    headers["x-moto-account-id"] = account_id
    # Botocore declares the headers as a dict, but both it and moto accept HTTPHeaders.
    prepared = AWSPreparedRequest(
        request.method, host + request.path, headers, request.body, stream_output=False
    )
    unsupported = WireError(
        "NotImplemented",
        f"{request.service}:{request.operation} is not supported by the emulator",
        501,
    )
    with get_lock(request.service):
        _caller.principal = request.principal
        try:
            response = _stubber.process_request(prepared)
        except NotImplementedError as error:
            # Moto lacks this operation. Return an AWS error that names it.
            raise unsupported from error
        finally:
            _caller.principal = "lab"
    if response is None:
        raise unsupported
    status, response_headers, body = response
    raw = body.encode() if isinstance(body, str) else body
    return Reply(int(status), {k: str(v) for k, v in response_headers.items()}, raw)
