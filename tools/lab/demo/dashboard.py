"""Gets the dashboard's widget from its Lambda function, as the CloudWatch console does."""

from __future__ import annotations

import json
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from tools.lab.demo.widget import Widget
from tools.lab.emulator.cloud import AwsEmulator

FUNCTION = "ReadOnlyApi"


class DashboardError(Exception):
    """The dashboard's function returned no widget. The message is a sentence for the page."""


def fetch_markup(aws: AwsEmulator, event: dict[str, Any]) -> str:
    """Invoke the function via Lambda's API, so that an outage of Lambda affects the dashboard.

    Raises:
        DashboardError: Lambda or the function failed.
    """
    arn = aws.functions.get(FUNCTION).spec.arn
    try:
        response = aws.client("lambda").invoke(FunctionName=arn, Payload=json.dumps(event))
        result = json.load(response["Payload"])
    except ClientError as error:
        code = error.response["Error"]["Code"]
        raise DashboardError(f"Lambda did not run the dashboard's function: {code}.") from error
    except BotoCoreError as error:
        raise DashboardError("Lambda did not respond.") from error
    if "FunctionError" in response:
        cause = f"{result.get('errorType')}: {result.get('errorMessage')}"
        raise DashboardError(f"The dashboard's function failed with {cause}")
    return str(result)


def remove_overview_link(widget: Widget) -> None:
    """Remove the link "All clusters", because the dashboard has no overview of a single cluster."""
    for node in list(widget.root.walk()):
        node.children = [
            child
            for child in node.children
            if not (child.tag == "nav" and json.dumps({"cluster": ""}) in child.get_text())
        ]
