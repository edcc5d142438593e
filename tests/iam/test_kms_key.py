"""Tests for a stack with a customer-managed key, and for the key policy in examples/kms-key."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from samtranslator.yaml_helper import yaml_parse  # type: ignore[import-untyped]

from tests import ROOT
from tests.support.cluster_driver import Cluster
from tests.support.iam.evaluator import ACCOUNT, Request, evaluate
from tools.lab.emulator.assumptions import INSTANT
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.intrinsics import Resolver

REGION = "eu-central-1"
KEY = f"arn:aws:kms:{REGION}:{ACCOUNT}:key/1234abcd"
ACTIONS = ("kms:GenerateDataKey", "kms:Decrypt")


@pytest.fixture(scope="module")
def module_aws(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AwsEmulator]:
    with AwsEmulator(
        ROOT / "template.yaml",
        work_dir=tmp_path_factory.mktemp("aws"),
        parameters={"KmsKeyArn": KEY},
        latencies=INSTANT,
        minute_seconds=0,
    ) as aws:
        yield aws


def load_key_policy(without: str = "") -> Any:
    """Return the example's key policy, optionally without the statement that has this Sid."""
    template = yaml_parse((ROOT / "examples/kms-key/template.yaml").read_text())
    values = {"AWS::Partition": "aws", "AWS::Region": REGION, "AWS::AccountId": ACCOUNT}
    resolver = Resolver(values.__getitem__, getattr, {}, {})
    policy = resolver.resolve(template["Resources"]["Key"]["Properties"]["KeyPolicy"])
    return {**policy, "Statement": [s for s in policy["Statement"] if s["Sid"] != without]}


def list_service_calls(account: str) -> list[tuple[str, str, dict[str, str]]]:
    """Return the required statement, the service and the context of each call for an account."""
    source = {"aws:SourceAccount": account}
    topic = {"kms:EncryptionContext:aws:sns:topicArn": f"arn:aws:sns:{REGION}:{account}:alerts"}
    group = f"arn:aws:logs:{REGION}:{account}:log-group:/aws/lambda/eip-arbiter"
    return [
        ("AllowLogGroups", f"logs.{REGION}", {"kms:EncryptionContext:aws:logs:arn": group}),
        ("AllowAlarmsToPublish", "cloudwatch", source | topic),
        ("AllowRulesToPublish", "events", topic),  # AWS provides no source for this call.
    ]


def test_each_service_needs_its_statement_and_may_act_only_for_this_account() -> None:
    policy = load_key_policy()
    own, foreign = list_service_calls(ACCOUNT), list_service_calls("999999999999")
    cases = [(service, context, policy) for _, service, context in own + foreign]
    cases += [(service, context, load_key_policy(without=sid)) for sid, service, context in own]
    cases += [("s3", context, policy) for _, _, context in own]
    requests = [
        Request(action, KEY, context, f"{service}.amazonaws.com", key_policy)
        for service, context, key_policy in cases
        for action in ACTIONS
    ]
    assert evaluate([([], r) for r in requests]) == ["Allowed"] * 6 + ["ImplicitlyDenied"] * 18


def test_functions_and_operators_may_use_key_only_via_services(aws: AwsEmulator) -> None:
    resources, key_policy = aws.stack.resources, load_key_policy()
    services = {
        "ArbiterRole": ["logs", "sns"],
        "ReadOnlyApiRole": ["logs"],
        "ReadOnlyPolicy": ["logs"],
        "OperatorPolicy": ["logs"],
    }

    def build_check(owner: str, action: str, service: str, key: str = KEY) -> tuple[Any, Request]:
        properties = resources[owner].properties
        policies = [each["PolicyDocument"] for each in properties.get("Policies", [properties])]
        context = {"kms:ViaService": f"{service}.{REGION}.amazonaws.com"} if service else {}
        return policies, Request(action, key, context, resource_policy=key_policy)

    allowed, denied = [], [build_check("NodePolicy", "kms:Decrypt", "logs")]
    for owner, names in services.items():
        allowed += [build_check(owner, action, name) for name in names for action in ACTIONS]
        denied += [] if "sns" in names else [build_check(owner, "kms:Decrypt", "sns")]
        denied += [
            build_check(owner, "kms:Decrypt", ""),
            build_check(owner, "kms:Decrypt", "s3"),
            build_check(owner, "kms:Decrypt", "logs", f"{KEY}-other"),
            build_check(owner, "kms:DisableKey", "logs"),
        ]
    expected = ["Allowed"] * len(allowed) + ["ImplicitlyDenied"] * len(denied)
    assert evaluate(allowed + denied) == expected


def test_failover_works_without_access_to_key_but_its_email_fails(
    aws: AwsEmulator, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.send(cluster.claims("n1", lost=()))
    cluster.send(cluster.runs("n1"))
    cluster.send(cluster.stands_by("n2"))
    aws.invoke("Reconciler", {})
    role = aws.stack.resources["ArbiterRole"].attributes["Arn"]
    (policy,) = (each for each in aws.context.policies[role] if KEY in str(each))
    statements = [s for s in policy["PolicyDocument"]["Statement"] if s["Resource"] != KEY]
    monkeypatch.setitem(policy["PolicyDocument"], "Statement", statements)
    since = aws.journal.now()

    cluster.send(cluster.report("n1"))
    cluster.send(cluster.claims("n2", lost=()))
    cluster.send(cluster.runs("n2"))
    aws.invoke("Reconciler", {})

    assert aws.journal.moves()[-1].to_instance == cluster.instance("n2")
    errors = {call.outcome for call in aws.journal.calls(since=since) if call.service == "sns"}
    assert errors == {"KMSAccessDenied"}
