"""Custom resources: CloudFormation invokes a function, which uploads its response to a URL."""

from __future__ import annotations

import http.server
import json
import threading
import uuid
from typing import TYPE_CHECKING, Any

from tools.lab.emulator.intrinsics import TemplateError

if TYPE_CHECKING:
    from tools.lab.emulator.deployment import RefAndAttributes, ResourceRequest, StackContext

TYPE = "AWS::CloudFormation::CustomResource"
_ECHOED_FIELDS = ("StackId", "RequestId", "LogicalResourceId")


def create(request: ResourceRequest) -> RefAndAttributes:
    """Create a custom resource. The `Data` in the response become its attributes."""
    response = send_request(request.context, request.logical_id, "Create", request.properties)
    if response["Status"] != "SUCCESS":
        raise TemplateError(f"{request.logical_id}: {response['Reason']}")
    return response["PhysicalResourceId"], response.get("Data", {})


def send_request(
    context: StackContext, logical_id: str, request_type: str, properties: Any, **extra_fields: Any
) -> dict[str, Any]:
    """Send a `Create`, `Update` or `Delete` request to the function and return its response.

    Raises:
        TemplateError: The function sent no valid response. CloudFormation would time out.
    """
    responses: list[dict[str, Any]] = []

    class ResponseHandler(http.server.BaseHTTPRequestHandler):
        def do_PUT(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            # The URL is presigned without a content type, so sending one breaks the signature.
            is_signature_valid = not self.headers.get("Content-Type")
            if is_signature_valid:
                responses.append(json.loads(body))
            self.send_response(200 if is_signature_valid else 403)
            self.end_headers()

        def log_message(self, *_args: object) -> None:
            pass

    with http.server.HTTPServer(("127.0.0.1", 0), ResponseHandler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        request = {
            "RequestType": request_type,
            "ResponseURL": f"http://127.0.0.1:{server.server_port}/",
            "StackId": context.arn("cloudformation", f"stack/{context.name}/local"),
            "RequestId": str(uuid.uuid4()),
            "LogicalResourceId": logical_id,
            "ResourceType": TYPE,
            "ResourceProperties": properties,
            **extra_fields,
        }
        function = context.functions.get(properties["ServiceToken"])
        try:
            invocation = function.invoke(json.dumps(request).encode())
        finally:
            server.shutdown()
    response = responses[0] if responses else {}
    required = ("PhysicalResourceId", *(() if response.get("Status") == "SUCCESS" else ("Reason",)))
    if not all(map(response.get, required)) or any(
        response.get(k) != request[k] for k in _ECHOED_FIELDS
    ):
        raise TemplateError(f"{logical_id} sent no valid response: {invocation.error or response}")
    return response
