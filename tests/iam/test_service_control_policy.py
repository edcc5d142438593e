"""Tests that the example service control policy stops forged input, but no legitimate caller."""

# ruff: noqa: F811 - the parameters are imported fixtures

from __future__ import annotations

from dataclasses import replace
from typing import Any

from tests.support.iam.evaluator import ACCOUNT, ALLOW_ALL, Request, evaluate
from tests.support.iam.service_control_policy import (
    DEPLOYER,
    OPERATOR,
    OTHER,
    READER,
    scp,  # noqa: F401
)
from tools.lab.emulator.cloud import AwsEmulator

INVOKE, INVOKE_URL = "lambda:InvokeFunction", "lambda:InvokeFunctionUrl"
INSTANCE = {"ec2:SourceInstanceARN": f"arn:aws:ec2:eu-central-1:{ACCOUNT}:instance/i-1"}
VIA_URL = "lambda:InvokedViaFunctionUrl"


def build_request(
    aws: AwsEmulator, role: str, action: str, logical_id: str, **context: str
) -> Request:
    arn = aws.stack.resources[logical_id].attributes["Arn"]
    context |= {"aws:PrincipalArn": role, "aws:PrincipalIsAWSService": "false"}
    return Request(action, arn, context, role)


def list_trigger_changes(aws: AwsEmulator, role: str) -> list[Request]:
    """Return the requests that remove a Deny, or make an AWS service send forged input."""
    return [
        build_request(aws, role, action, rule)
        for action in ("events:PutRule", "events:PutTargets")
        for rule in ("ArbitrationNodeReport", "ArbitrationInstanceState")
    ] + [
        build_request(aws, role, action, resource)
        for action, resource in (
            ("lambda:AddPermission", "Arbitration"),
            ("lambda:AddPermission", "Api"),
            ("lambda:RemovePermission", "Arbitration"),
            ("lambda:DeleteResourcePolicy", "Arbitration"),
            ("dynamodb:DeleteResourcePolicy", "Table"),
            ("dynamodb:PutResourcePolicy", "Table"),
        )
    ]


def test_scp_denies_attacks_that_full_permissions_would_allow(aws: AwsEmulator, scp: Any) -> None:
    callers = [(OTHER, name) for name in ("Arbitration", "Reconciler", "Api")]
    callers += [(role, "Arbitration") for role in (OTHER, OPERATOR, DEPLOYER)]
    callers += [(OTHER, "ReadOnlyApi"), (READER, "Api")]
    attacks = [
        build_request(aws, role, action, function, **context)
        for role, function in callers
        for action in (INVOKE, "lambda:InvokeAsync")
        for context in ({}, INSTANCE, {**INSTANCE, VIA_URL: "false"})
    ]
    attacks.append(build_request(aws, OTHER, INVOKE_URL, "Arbitration"))
    attacks += [replace(attack, resource=f"{attack.resource}:$LATEST") for attack in attacks]
    attacks += list_trigger_changes(aws, OPERATOR)
    attacks += [build_request(aws, OTHER, f"dynamodb:{v}Item", "Table") for v in ("Put", "Update")]
    checks = [([ALLOW_ALL], replace(a, scp=policy)) for policy in (None, scp) for a in attacks]
    assert evaluate(checks) == ["Allowed"] * len(attacks) + ["ExplicitlyDenied"] * len(attacks)


def test_scp_allows_nodes_operators_deployments_and_rules(aws: AwsEmulator, scp: Any) -> None:
    node, operator, reader = (
        [aws.stack.resources[name].properties["PolicyDocument"]]
        for name in ("NodePolicy", "OperatorPolicy", "ReadOnlyPolicy")
    )
    signed = {**INSTANCE, "lambda:FunctionUrlAuthType": "AWS_IAM"}
    via_url = {**INSTANCE, VIA_URL: "true"}
    arbiter = aws.stack.resources["ArbiterRole"].attributes["Arn"]
    unrelated = f"arn:aws:lambda:{aws.region}:{ACCOUNT}:function:{aws.context.name}-other-Worker-1"
    checks = [
        (node, build_request(aws, OTHER, INVOKE_URL, "Arbitration", **signed)),
        (node, build_request(aws, OTHER, INVOKE, "Arbitration", **via_url)),
        # The console invokes the dashboard's widget with the viewer's credentials.
        *(
            (operator, build_request(aws, OPERATOR, INVOKE, name))
            for name in ("Api", "ReadOnlyApi")
        ),
        (reader, build_request(aws, READER, INVOKE, "ReadOnlyApi")),
        *(([ALLOW_ALL], request) for request in list_trigger_changes(aws, DEPLOYER)),
        ([ALLOW_ALL], Request(INVOKE, unrelated)),
        ([ALLOW_ALL], build_request(aws, arbiter, "dynamodb:UpdateItem", "Table")),
        ([ALLOW_ALL], build_request(aws, OPERATOR, "dynamodb:DeleteItem", "Table")),
    ]
    # The rules and the schedule must invoke as a service principal. The SCP would deny a role.
    # AWS never applies an SCP to a service, but the evaluator does, so the SCP exempts services.
    as_service = {"aws:PrincipalIsAWSService": "true"}
    for name in ("Arbitration", "Reconciler"):
        function = aws.functions.get(name)
        (service,) = {s["Principal"]["Service"] for s in function.policy if s["Effect"] == "Allow"}
        statement = {**ALLOW_ALL["Statement"], "Principal": {"Service": service}}
        policy = {**ALLOW_ALL, "Statement": statement}
        checks.append(([], Request(INVOKE, function.spec.arn, as_service, service, policy)))
    results = evaluate([(policies, replace(request, scp=scp)) for policies, request in checks])
    assert results == ["Allowed"] * len(checks)
