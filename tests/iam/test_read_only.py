"""Tests that the read-only policy and the Slack example allow reading, and no change.

The real CLI calls the real functions. For the reader and the read-only function, the emulator runs
only the calls that the IAM evaluator allows.
"""

from __future__ import annotations

import functools
import json
import re
from typing import Any

import pytest
from botocore.exceptions import ClientError
from eip_arbiter.api.handler import ACTIONS
from eip_arbiter_cli.client import errors
from samtranslator.yaml_helper import yaml_parse  # type: ignore[import-untyped]

from tests import ROOT
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.iam.evaluator import Request, evaluate
from tests.support.iam.least_privilege import FUNCTIONS, get_granted_actions, policies, requests
from tests.support.iam.routes import CHANGE_ACTIONS, TAGGED
from tests.support.iam.routes import TABLE as ROUTE_TABLE
from tests.support.iam.routes import policies as route_policies
from tools.lab.emulator import wire
from tools.lab.emulator.cloud import AwsEmulator

READS = {"list", "status", "history", "doctor"}
Permissions = dict[str, set[tuple[str, str]]]


def get_reader_policies(aws: AwsEmulator) -> list[Any]:
    return [aws.stack.resources["ReadOnlyPolicy"].properties["PolicyDocument"]]


def build_requests(aws: AwsEmulator, action: str, function: str = "") -> list[Request]:
    if action == "lambda:Invoke":
        return [Request("lambda:InvokeFunction", aws.functions.get(function).spec.arn)]
    if action.startswith("cloudformation:"):
        return [
            Request(action, aws.context.arn("cloudformation", f"stack/{aws.context.name}/local"))
        ]
    return requests(aws, action)


@functools.cache
def list_allowed_calls(aws: AwsEmulator, owner: str) -> set[tuple[str, str]]:
    """Return the allowed pairs of an action and a function's ARN, which is "" for other services.

    The evaluator runs in advance, because it is slower than the functions' timeouts for a call.
    """
    documents = get_reader_policies(aws) if owner == "reader" else policies(aws, owner)
    calls = [
        (action, "")
        for action in get_granted_actions(documents)
        if not action.startswith(("lambda", "logs", "cloudwatch"))
    ]
    calls += [("lambda:Invoke", aws.functions.get(name).spec.arn) for name in FUNCTIONS]
    checks = [(call, request) for call in calls for request in build_requests(aws, *call)]
    results = evaluate([(documents, request) for _, request in checks])
    return set(calls) - {
        call for (call, _), r in zip(checks, results, strict=True) if r != "Allowed"
    }


@pytest.fixture
def allowed(aws: AwsEmulator, cluster: Cluster, shell: pytest.MonkeyPatch) -> Permissions:
    """Settle the cluster, give the CLI a reader's credentials, and enforce the policies."""
    calls = {name: list_allowed_calls(aws, name) for name in ("reader", "ReadOnlyApi")}
    cluster.settle_on_n1()
    aws.invoke("Reconciler", {})
    server = aws._server  # noqa: SLF001
    dispatch = server.dispatch

    def authorize(request: wire.Request) -> wire.Reply:
        if request.principal in calls:
            action = f"{request.service}:{request.operation}"
            arn = (
                aws.functions.get(request.resource).spec.arn if request.service == "lambda" else ""
            )
            if (action, arn) not in calls[request.principal]:
                code = (
                    "UnauthorizedOperation" if request.service == "ec2" else "AccessDeniedException"
                )
                raise wire.WireError(code, f"not authorized to perform {action}", 403)
        return dispatch(request)

    shell.setattr(server, "dispatch", authorize)
    shell.setenv("AWS_ACCESS_KEY_ID", aws.credentials("reader")[0])
    return calls


def take_snapshot(aws: AwsEmulator) -> list[Any]:
    return [
        aws.client("dynamodb").scan(TableName=aws.outputs["TableName"])["Items"],
        aws.client("ec2").describe_addresses()["Addresses"],
        aws.client("ec2").describe_tags()["Tags"],
    ]


def list_changes(cluster: Cluster) -> list[dict[str, Any]]:
    """Return the sample requests of all actions that can change something."""
    samples = [json.loads(path.read_text()) for path in (ROOT / "events/invoke").glob("*.json")]
    changes = [{**each, "cluster": cluster.id} for each in samples if each["action"] not in READS]
    assert {change["action"] for change in changes} == ACTIONS.keys() - READS
    return changes


def invoke_as_reader(aws: AwsEmulator, function: str, payload: Any) -> Any:
    response = aws.client("lambda", "reader").invoke(
        FunctionName=aws.functions.get(function).spec.arn, Payload=json.dumps(payload)
    )
    return json.load(response["Payload"])


def test_reader_may_invoke_only_the_read_only_function(aws: AwsEmulator) -> None:
    arns = {arn for _, arn in list_allowed_calls(aws, "reader") if arn}
    assert arns == {aws.functions.get("ReadOnlyApi").spec.arn}


@pytest.mark.parametrize(
    ("owner", "other_actions"),
    [
        ("ReadOnlyPolicy", {"lambda:InvokeFunction", "logs:FilterLogEvents", "logs:StartQuery"}),
        ("ReadOnlyApiRole", {"logs:CreateLogStream", "logs:PutLogEvents"}),
    ],
)
def test_read_only_policies_allow_no_change_even_with_overlay_ips_in_a_shared_vpc(
    aws: AwsEmulator, owner: str, other_actions: set[str]
) -> None:
    documents = route_policies(owner)
    granted = get_granted_actions(documents)
    reads = {a for a in granted if re.search(":(BatchGet|Describe|Get|List|Query)", a)}
    assert granted - reads == other_actions
    # These policies name placeholders as resources. Widen them, so that only the actions decide.
    for document in documents:
        document["Statement"] = [{**each, "Resource": "*"} for each in document["Statement"]]
    writes = (
        "dynamodb:PutItem",
        "dynamodb:UpdateItem",
        "dynamodb:DeleteItem",
        "events:PutEvents",
        "sns:Publish",
        "ec2:AssociateAddress",
        "ec2:DisassociateAddress",
        "ec2:CreateTags",
    )
    changes = [request for action in writes for request in requests(aws, action)]
    changes += [Request(a, ROUTE_TABLE, TAGGED) for a in CHANGE_ACTIONS]
    assert set(evaluate([(documents, change) for change in changes])) == {"ImplicitlyDenied"}


@pytest.mark.usefixtures("allowed")
def test_reader_cannot_change_anything_via_any_function(aws: AwsEmulator, cluster: Cluster) -> None:
    before = take_snapshot(aws)
    for change in list_changes(cluster):
        for function in set(FUNCTIONS) - {"ReadOnlyApi"}:
            with pytest.raises(ClientError, match="AccessDenied"):
                invoke_as_reader(aws, function, change)
        response = invoke_as_reader(aws, "ReadOnlyApi", change)
        assert response["reason"] == f"this function is read-only and cannot run {change['action']}"
        assert cluster.id in invoke_as_reader(aws, "ReadOnlyApi", {**change, "widgetContext": {}})
    assert take_snapshot(aws) == before


def test_function_role_prevents_changes_even_without_the_check_in_the_code(
    aws: AwsEmulator, cluster: Cluster, allowed: Permissions
) -> None:
    cluster.send(cluster.stands_by("n2", next_report_within_ms=30_000))
    allowed["Api"] = allowed["ReadOnlyApi"]
    move = {
        "action": "failover",
        "cluster": cluster.id,
        "target": "n2",
        "force": True,
        "wait_seconds": 0,
    }
    before = take_snapshot(aws)
    for change in (move, *list_changes(cluster)):
        aws.invoke("Api", change)
    assert take_snapshot(aws) == before
    del allowed["Api"]
    assert aws.invoke("Api", move).result["outcome"] == "accepted"


@pytest.mark.usefixtures("allowed")
def test_cli_shows_clusters_and_denies_changes(
    aws: AwsEmulator, cluster: Cluster, run: Run
) -> None:
    before = take_snapshot(aws)
    for command in (
        "list",
        f"status {cluster.id}",
        f"history {cluster.id}",
        f"doctor {cluster.id}",
    ):
        result = run(*command.split())
        assert (result.err, "n1" in result.out) == ("", True), command
    for command in (
        *(
            f"{name} {cluster.id} --yes"
            for name in (
                "switchover --to n2",
                "failover --to n2",
                "leave",
            )
        ),
        f"silence {cluster.id}",
        f"remove-node {cluster.id} n2 --state-only --yes",
    ):
        result = run(*command.split())
        assert result.status == errors.ExitCode.UNREACHABLE, (command, result)
        assert "OperatorPolicyArn" in result.err, command
        assert "Arbiter unreachable" not in result.err
    assert take_snapshot(aws) == before


@pytest.mark.usefixtures("allowed")
@pytest.mark.parametrize("is_tag_missing", [False, True])
def test_doctor_gives_reader_and_operator_the_same_verdict(
    aws: AwsEmulator, cluster: Cluster, run: Run, shell: pytest.MonkeyPatch, *, is_tag_missing: bool
) -> None:
    if is_tag_missing:  # The reconciler has not seen this yet, so only a new dry run can find it.
        ec2, instance = aws.client("ec2"), cluster.instance("n2")
        filters = [{"Name": "attachment.instance-id", "Values": [instance]}]
        (interface,) = ec2.describe_network_interfaces(Filters=filters)["NetworkInterfaces"]
        ec2.delete_tags(
            Resources=[instance, interface["NetworkInterfaceId"]],
            Tags=[{"Key": "eip-arbiter:cluster"}],
        )
    verdicts = []
    for user in ("operator", "reader"):  # The reader gets the results that the operator stored.
        shell.setenv("AWS_ACCESS_KEY_ID", aws.credentials(user)[0])
        cluster.send(cluster.runs("n1"))
        cluster.send(cluster.stands_by("n2"))
        response = run("doctor", cluster.id, "--json").response
        checks = [(check["check"], check["ok"]) for check in response["checks"]]
        # Only the reader gets a note about EC2, and the Elastic IP's stack tag is not stored.
        checks = [check for check in checks if check not in {("ec2", True), ("stack", True)}]
        assert (("tags", False) in checks) == is_tag_missing
        assert not [each for each in response["warnings"] if each["code"].endswith("not_checked")]
        verdicts.append((response["outcome"], checks, response["warnings"]))
    assert verdicts[0] == verdicts[1]


def test_slack_channel_may_draw_graphs_but_not_read_logs_or_subscriptions() -> None:
    resources = yaml_parse((ROOT / "examples/alerts/chat.yaml").read_text())["Resources"]
    role, channel = (resources[name]["Properties"] for name in ("Role", "Channel"))
    assert "Policies" not in role
    assert role["ManagedPolicyArns"] == channel["GuardrailPolicies"] == [{"Ref": "GraphsPolicy"}]
    documents = [resources["GraphsPolicy"]["Properties"]["PolicyDocument"]]
    actions = (
        "cloudwatch:GetMetricWidgetImage",
        "logs:DescribeLogGroups",
        "logs:GetQueryResults",
        "sns:ListSubscriptions",
    )
    results = evaluate([(documents, Request(action, "*")) for action in actions])
    assert results == ["Allowed"] + ["ImplicitlyDenied"] * 3
