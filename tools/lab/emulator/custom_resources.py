"""Custom resources: CloudFormation invokes a function, which must PUT its answer to a URL."""

from __future__ import annotations

import http.server
import json
import threading
import uuid
from typing import TYPE_CHECKING, Any

from tools.lab.emulator.assumptions import corrects
from tools.lab.emulator.intrinsics import TemplateError

if TYPE_CHECKING:
    from tools.lab.emulator.deployment import Order, Result, Site

TYPE = "AWS::CloudFormation::CustomResource"
_ECHOED = ("StackId", "RequestId", "LogicalResourceId")


def make(order: Order) -> Result:
    """Create one; its `Data` are its attributes."""
    answer = send_request(order.site, order.logical_id, "Create", order.properties)
    if answer["Status"] != "SUCCESS":
        raise TemplateError(f"{order.logical_id}: {answer['Reason']}")
    return answer["PhysicalResourceId"], answer.get("Data", {})


@corrects("custom-resources-answer")
def send_request(
    site: Site, logical_id: str, kind: str, properties: Any, **more: Any
) -> dict[str, Any]:
    """Send one request (`Create`, `Update` or `Delete`) and return the answer.

    Raises:
        TemplateError: There is no valid answer. CloudFormation would wait for one in vain.
    """
    answers: list[dict[str, Any]] = []

    class Bucket(http.server.BaseHTTPRequestHandler):
        def do_PUT(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            signed = not self.headers.get("Content-Type")  # the URL is presigned without a type
            if signed:
                answers.append(json.loads(body))
            self.send_response(200 if signed else 403)
            self.end_headers()

        def log_message(self, *_args: object) -> None:
            pass

    with http.server.HTTPServer(("127.0.0.1", 0), Bucket) as bucket:
        threading.Thread(target=bucket.serve_forever, args=(0.01,)).start()
        request = {
            "RequestType": kind,
            "ResponseURL": f"http://127.0.0.1:{bucket.server_port}/",
            "StackId": site.arn("cloudformation", f"stack/{site.name}/local"),
            "RequestId": str(uuid.uuid4()),
            "LogicalResourceId": logical_id,
            "ResourceType": TYPE,
            "ResourceProperties": properties,
            **more,
        }
        function = site.functions.get(properties["ServiceToken"])
        try:
            invocation = function.invoke(json.dumps(request).encode())
        finally:
            bucket.shutdown()
    answer = answers[0] if answers else {}
    needed = ("PhysicalResourceId", *(() if answer.get("Status") == "SUCCESS" else ("Reason",)))
    if not all(map(answer.get, needed)) or any(answer.get(k) != request[k] for k in _ECHOED):
        raise TemplateError(f"{logical_id} gave no valid answer: {invocation.error or answer}")
    return answer
