"""Error responses of the agent's socket."""

from __future__ import annotations

from enum import Enum


class RequestError(str, Enum):
    """The `error_code` of a response whose `outcome` is `error`."""

    PERMISSION_DENIED = "permission_denied"
    MALFORMED_REQUEST = "malformed_request"
    UNKNOWN_OPERATION = "unknown_operation"
    UNKNOWN_RESOURCE = "unknown_resource"
    INTERNAL_ERROR = "internal_error"


def build_error_response(code: RequestError, message: str) -> dict[str, str]:
    """Return an error response. Clients act on the code and only display the message."""
    return {"outcome": "error", "error_code": code.value, "reason": message}
