"""Pure functions that parse AWS requests and encode errors for each wire protocol."""

from __future__ import annotations

import dataclasses
import json
import re
import uuid
from typing import TYPE_CHECKING
from urllib.parse import parse_qs, unquote
from xml.sax.saxutils import escape

if TYPE_CHECKING:
    from collections.abc import Mapping

KEY_PREFIX = "LOCALKEY-"
"""An access key ID is this prefix plus the principal's name, which identifies the caller.

A key that replaces an earlier key also has a suffix, which begins with a period.
"""

_CREDENTIAL = re.compile(r"Credential=([^/]+)/\d+/([^/]+)/([^/]+)/aws4_request")
_SERVICE_NAMES = {"monitoring": "cloudwatch"}
"""Maps a signing name to the service name if the two differ."""
_LAMBDA_ROUTES = (
    ("POST", re.compile(r"^/2015-03-31/functions/(?P<name>[^/]+)/invocations/?$"), "Invoke"),
    ("POST", re.compile(r"^/2014-11-13/functions/(?P<name>[^/]+)/invoke-async/?$"), "InvokeAsync"),
    ("GET", re.compile(r"^/2015-03-31/functions/(?P<name>[^/]+)/configuration/?$"),
     "GetFunctionConfiguration"),
    ("DELETE", re.compile(r"^/2026-07-09/resource-policy/(?P<name>[^/]+)$"),
     "DeleteResourcePolicy"),
)  # fmt: skip
_S3_ROUTES = {
    "PUT Bucket?": "CreateBucket",
    "GET Bucket?tagging": "GetBucketTagging",
    "GET Bucket?lifecycle": "GetBucketLifecycleConfiguration",
    "PUT Bucket?lifecycle": "PutBucketLifecycleConfiguration",
    "PUT Object": "PutObject",
    "GET Object": "GetObject",
}
_PRINCIPAL = re.compile(r"^[A-Za-z0-9_-]+$")


class WireError(Exception):
    """An error that is returned to the client as an AWS error response."""

    def __init__(self, code: str, message: str, status: int = 400) -> None:
        super().__init__(message)
        self.code = code
        self.message = message
        self.status = status


@dataclasses.dataclass(frozen=True, slots=True)
class Request:
    """A parsed AWS API request."""

    principal: str
    service: str
    operation: str
    protocol: str
    """ec2, query, json, rest-json, rest-xml or cbor."""
    method: str
    path: str
    headers: Mapping[str, str]
    body: bytes
    region: str
    resource: str = ""
    """The function name with any qualifier for Lambda, or the route table ID for EC2."""
    is_delayed: bool = False
    """True if a "slow" fault has delayed the request, so the normal latency does not apply."""
    access_key_id: str = ""


@dataclasses.dataclass(frozen=True, slots=True)
class Reply:
    """An HTTP response."""

    status: int
    headers: Mapping[str, str]
    body: bytes


def access_key_id(principal: str) -> str:
    """Return the access key ID of a principal.

    Raises:
        ValueError: The name contains characters other than letters, digits, "-" and "_".
    """
    if not _PRINCIPAL.match(principal):
        raise ValueError(f"principal {principal!r} may contain only letters, digits, '-' and '_'")
    return KEY_PREFIX + principal


def parse_request(method: str, path: str, headers: Mapping[str, str], body: bytes) -> Request:
    """Identify the caller and operation of a request. Header names must be lowercase.

    Raises:
        WireError: The request is unsigned, or its access key or protocol is unknown.
    """
    # A presigned URL has the credential scope in its query string instead of a header.
    scope = _CREDENTIAL.search(headers.get("authorization") or unquote(path))
    if not scope or not scope[1].startswith(KEY_PREFIX):
        raise WireError(
            "UnrecognizedClientException",
            "The emulator accepts only requests signed with an access key that it issued.",
            403,
        )
    signing_name = scope[3]
    service = _SERVICE_NAMES.get(signing_name, signing_name)
    protocol, operation, resource = _identify_operation(service, method, path, headers, body)
    return Request(
        principal=scope[1].removeprefix(KEY_PREFIX).partition(".")[0],
        access_key_id=scope[1],
        service=service,
        operation=operation,
        protocol=protocol,
        method=method,
        path=path,
        headers=headers,
        body=body,
        region=scope[2],
        resource=resource,
    )


def guess_protocol(headers: Mapping[str, str]) -> str:
    """Choose the protocol for the error response to a request that could not be parsed."""
    if headers.get("smithy-protocol") == "rpc-v2-cbor":
        return "cbor"
    if headers.get("content-type", "").startswith("application/x-www-form-urlencoded"):
        return "ec2" if "/ec2/" in headers.get("authorization", "") else "query"
    return "json"


def _identify_operation(
    service: str, method: str, path: str, headers: Mapping[str, str], body: bytes
) -> tuple[str, str, str]:
    if target := headers.get("x-amz-target"):
        return "json", target.rpartition(".")[2], ""
    if headers.get("smithy-protocol") == "rpc-v2-cbor":
        return "cbor", path.rpartition("/")[2], ""
    if service == "s3":
        location, _, query = path.partition("?")
        route = "Object" if "/" in location.strip("/") else f"Bucket?{query}"
        return "rest-xml", _S3_ROUTES.get(f"{method} {route}", f"{method} {path}"), ""
    if service == "lambda":
        for verb, pattern, operation in _LAMBDA_ROUTES:
            match = pattern.match(path.partition("?")[0])
            if match and verb == method:
                qualifier = parse_qs(path.partition("?")[2]).get("Qualifier", [])
                return "rest-json", operation, ":".join([unquote(match["name"]), *qualifier])
        is_url = path.partition("?")[0] == "/"
        return "rest-json", "InvokeFunctionUrl" if is_url else f"{method} {path}", ""
    params = parse_qs(body.decode("utf-8", "replace"))
    if "Action" in params:
        protocol = "ec2" if service == "ec2" else "query"
        return protocol, params["Action"][0], params.get("RouteTableId", [""])[0]
    raise WireError("UnknownOperationException", f"{service}: {method} {path} names no operation")


def build_error_reply(protocol: str, code: str, message: str, status: int) -> Reply:
    """Encode an error for a protocol. Without a code, the body is empty, as from a proxy."""
    if not code:
        return Reply(status, {}, b"")
    request_id = str(uuid.uuid4())
    code_xml, text_xml = escape(code), escape(message)
    if protocol == "ec2":
        body = (
            f"<Response><Errors><Error><Code>{code_xml}</Code><Message>{text_xml}</Message></Error>"
            f"</Errors><RequestID>{request_id}</RequestID></Response>"
        )
        return Reply(status, {"Content-Type": "text/xml"}, body.encode())
    if protocol == "query":
        body = (
            f"<ErrorResponse><Error><Type>Sender</Type><Code>{code_xml}</Code><Message>{text_xml}"
            f"</Message></Error><RequestId>{request_id}</RequestId></ErrorResponse>"
        )
        return Reply(status, {"Content-Type": "text/xml"}, body.encode())
    if protocol == "rest-xml":
        body = f"<Error><Code>{code_xml}</Code><Message>{text_xml}</Message></Error>"
        return Reply(status, {"Content-Type": "application/xml"}, body.encode())
    if protocol == "cbor":
        pairs = (("__type", code), ("message", message))
        cbor = b"\xa2" + b"".join(_encode_cbor_text(text) for pair in pairs for text in pair)
        headers = {"Content-Type": "application/cbor", "smithy-protocol": "rpc-v2-cbor"}
        return Reply(status, headers, cbor)
    headers = {
        "Content-Type": "application/x-amz-json-1.1",
        "x-amzn-ErrorType": code,
        "x-amzn-RequestId": request_id,
    }
    return Reply(status, headers, json.dumps({"__type": code, "message": message}).encode())


def _encode_cbor_text(text: str) -> bytes:
    """Encode one CBOR text string of at most 65,535 bytes (RFC 8949, major type 3)."""
    raw = text.encode()
    return b"\x79" + len(raw).to_bytes(2, "big") + raw


def parse_outcome(reply: Reply) -> str:
    """Return a reply's outcome in the format of `journal.Call.outcome`, for any protocol."""
    if reply.status < 300:  # noqa: PLR2004
        if reply.headers.get("X-Amz-Function-Error"):
            return "FunctionError"
        failed = re.search(rb'"FailedEntryCount": ?([1-9]\d*)', reply.body)
        return f"partial:{failed[1].decode()}" if failed else "ok"
    text = reply.body.decode("utf-8", "replace")
    match = re.search(r"<Code>([^<]+)</Code>", text) or re.search(r'"__type": ?"([^"]+)"', text)
    if match:
        return match[1].rpartition("#")[2]
    return reply.headers.get("x-amzn-ErrorType", f"HTTP {reply.status}")
