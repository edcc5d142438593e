"""boto3 clients that call a local function. Requests and responses must match AWS's API model."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import boto3
from botocore.config import Config
from botocore.validate import validate_parameters

Json = dict[str, Any]
Handler = Callable[[str, Json], Json]


class ServiceError(Exception):
    """Raised by a handler to return an AWS error. The argument is the error code."""

    def __init__(self, code: str, message: str = "") -> None:
        super().__init__(message)
        self.code = code


def create_stub(service: str, handler: Handler) -> Any:
    """Return a client that passes each call to `handler(operation, request)`."""
    client = boto3.client(
        service,  # type: ignore[call-overload] # The type stubs require a literal service name.
        region_name="eu-central-1",
        aws_access_key_id="none",
        aws_secret_access_key="none",
        config=Config(retries={"total_max_attempts": 1}, s3={"addressing_style": "virtual"}),
    )

    def save_request(params: Json, context: Json, **_: Any) -> None:
        context["request"] = dict(params)

    def respond(model: Any, context: Json, **_: Any) -> Any:
        try:
            status, body = 200, handler(model.name, context["request"])
            if model.output_shape is not None:
                validate_parameters(body, model.output_shape)
        except ServiceError as error:
            status, body = 400, {"Error": {"Code": error.code, "Message": str(error)}}
        metadata = {"ResponseMetadata": {"HTTPStatusCode": status}}
        return SimpleNamespace(status_code=status), body | metadata

    client.meta.events.register("before-parameter-build", save_request)
    client.meta.events.register("before-call", respond)
    return client
