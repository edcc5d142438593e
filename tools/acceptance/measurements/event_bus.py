"""Which events the arbiter's event bus accepts from a node, an administrator and the arbiter."""

from __future__ import annotations

import json

from botocore.exceptions import ClientError

from tools.acceptance.checks import Result, pass_if
from tools.acceptance.errors import PrerequisiteError
from tools.acceptance.evaluation import evaluate_forgery
from tools.acceptance.measurements.addresses import UNKNOWN_INSTANCE
from tools.acceptance.on_node import commands
from tools.acceptance.run import Run

_DENIED_EVENT = (
    '{ ($.channel = "event") && (($.error = "*AccessDenied*") || ($.error = "*NotAuthorized*")) }'
)


def check_node_report(run: Run) -> list[Result]:
    """Send an event from a node, with that node as the source."""
    _, standby = run.get_active_and_standby()
    response = _send_from_node(run, standby, source_node=standby)
    return [Result("node_report", response, pass_if(response == "accepted"))]


def check_impersonation(run: Run) -> list[Result]:
    """Send an event from a node, with the other node as the source."""
    if run.results["node_report"].status != "passed":
        raise PrerequisiteError("node_report")  # If all events are denied, a denial proves nothing.
    active, standby = run.get_active_and_standby()
    return [evaluate_forgery("impersonation", _send_from_node(run, standby, source_node=active))]


def check_forged_events(run: Run) -> list[Result]:
    """Use the administrator's credentials to send events as a node and as the arbiter."""
    report = _send_as_administrator(run, _build_source(run, UNKNOWN_INSTANCE), "Node Report")
    alert = _send_as_administrator(run, "eip-arbiter", "Problem Opened")
    return [evaluate_forgery("forged_report", report), evaluate_forgery("forged_alert", alert)]


def check_arbiter_events(run: Run) -> list[Result]:
    """Search the logs for denied events. The reconciler sends a heartbeat event every minute."""
    if run.results["logs"].status != "passed":
        raise PrerequisiteError("logs")  # If the log search is broken, no match proves nothing.
    resources = run.stacks.get_resources(run.names.arbiter_stack)
    paginator = run.client("logs").get_paginator("filter_log_events")
    pages = paginator.paginate(logGroupName=resources["Logs"], filterPattern=_DENIED_EVENT)
    for event in pages.search("events"):
        return [Result("arbiter_events", json.loads(event["message"])["error"], "unexpected")]
    return [Result("arbiter_events", "no function logged a denied event", "passed")]


def _build_source(run: Run, instance: str) -> str:
    names = run.names
    partition = run.stacks.get_outputs(names.arbiter_stack)["NodePolicyArn"].split(":")[1]
    arn = f"arn:{partition}:ec2:{names.region}:{names.account}:instance/{instance}"
    return f"eip-arbiter.node/{arn}"


def _send_from_node(run: Run, node: str, source_node: str) -> str:
    instances = run.get_instances()
    run.nodes.run(instances[node], commands.INSTALL_PROBE)
    command = commands.run_probe("send", _build_source(run, instances[source_node]))
    return str(json.loads(run.nodes.run(instances[node], command, timeout=120))["response"])


def _send_as_administrator(run: Run, source: str, detail_type: str) -> str:
    """Send an empty event, and return "accepted" or the error code."""
    bus = run.stacks.get_outputs(run.names.arbiter_stack)["BusName"]
    entry = {"EventBusName": bus, "Source": source, "DetailType": detail_type, "Detail": "{}"}
    try:
        response = run.client("events").put_events(Entries=[entry])
    except ClientError as error:
        return error.response["Error"]["Code"]
    return str(response["Entries"][0].get("ErrorCode", "accepted"))
