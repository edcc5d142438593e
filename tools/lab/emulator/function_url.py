"""Lambda function URLs, which turn a signed HTTP request into a synchronous invocation.

Events use payload format 2.0 and identify the signer. The emulator has a single host name, so only
one function can have a URL.

https://docs.aws.amazon.com/lambda/latest/dg/urls-invocation.html
"""

from __future__ import annotations

import base64
import json
import time
from typing import TYPE_CHECKING, Any

from tools.lab.emulator.wire import Reply, Request, WireError

if TYPE_CHECKING:
    from tools.lab.emulator.functions import Functions

OPERATION = "InvokeFunctionUrl"


def handle_request(functions: Functions, request: Request, account: str, signer_arn: str) -> Reply:
    """Invoke the function that has the URL and convert its result to an HTTP response.

    Args:
        functions: All deployed functions.
        request: The HTTP request.
        account: The account ID of both the function and the signer.
        signer_arn: The principal that signed the request.

    Raises:
        WireError: No function has a URL, or the function is throttled.
    """
    if functions.url_function_arn is None:
        raise WireError("ResourceNotFoundException", "No function has a URL.", 404)
    event = _build_event(request, account, signer_arn)
    invocation = functions.invoke(functions.url_function_arn, json.dumps(event).encode())
    if invocation.error is not None:
        return Reply(502, {"Content-Type": "application/json"}, b"Internal Server Error")
    result = invocation.result
    if not isinstance(result, dict) or "statusCode" not in result:
        body = json.dumps(result).encode()
        return Reply(200, {"Content-Type": "application/json"}, body)
    text = str(result.get("body", ""))
    body = base64.b64decode(text) if result.get("isBase64Encoded") else text.encode()
    return Reply(int(result["statusCode"]), result.get("headers", {}), body)


def _build_event(request: Request, account: str, signer_arn: str) -> dict[str, Any]:
    now, host = time.time(), request.headers.get("host", "")
    is_text = request.headers.get("content-type", "").startswith(("text/", "application/json"))
    body = request.body.decode() if is_text else base64.b64encode(request.body).decode()
    return {
        "version": "2.0",
        "routeKey": "$default",
        "rawPath": request.path.partition("?")[0],
        "rawQueryString": request.path.partition("?")[2],
        "headers": {k: v for k, v in request.headers.items() if k != "authorization"},
        "requestContext": {
            "accountId": account,
            "apiId": "local",
            "authorizer": {
                "iam": {
                    "accessKey": "local",
                    "accountId": account,
                    "callerId": f"AROALOCAL:{signer_arn.rpartition('/')[2]}",
                    "cognitoIdentity": None,
                    "principalOrgId": None,
                    "userArn": signer_arn,
                    "userId": f"AROALOCAL:{signer_arn.rpartition('/')[2]}",
                }
            },
            "domainName": host,
            "domainPrefix": host.partition(".")[0],
            "http": {
                "method": request.method,
                "path": request.path.partition("?")[0],
                "protocol": "HTTP/1.1",
                "sourceIp": "127.0.0.1",
                "userAgent": request.headers.get("user-agent", ""),
            },
            "requestId": f"local-{now:.6f}",
            "routeKey": "$default",
            "stage": "$default",
            "time": time.strftime("%d/%b/%Y:%H:%M:%S +0000", time.gmtime(now)),
            "timeEpoch": int(now * 1000),
        },
        "body": body,
        "isBase64Encoded": not is_text,
    }
