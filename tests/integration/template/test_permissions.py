"""Who may do what: each statement of each policy in the translated template."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

import pytest
from eip_arbiter.arbitration.notifications import (
    ADDRESS_MOVED,
    HEARTBEAT,
    PROBLEM_OPENED,
    PROBLEM_RESOLVED,
    SOURCE,
)
from eip_contract.envelope import SOURCE_PREFIX, build_event_source
from eip_contract.report import DETAIL_TYPE

Statement = dict[str, Any]
OWN_ROLES = {"ArbitrationRole", "ApiRole", "ReconcilerRole", "DashboardRole"}
GRAPHS = {
    "cloudwatch:GetMetricData",
    "cloudwatch:ListMetrics",
    "logs:GetQueryResults",
    "logs:StopQuery",
}
"""What a dashboard's graphs and its table of decisions ask for."""
DESCRIBE = {"ec2:DescribeAddresses", "ec2:DescribeInstances"}
MOVE = {"ec2:AssociateAddress", "ec2:DisassociateAddress"}
LOOK_AT_ROUTES = {"ec2:DescribeRouteTables", "ec2:GetManagedPrefixListEntries"}
CHANGE_ROUTES = {"ec2:ReplaceRoute", "ec2:CreateRoute"}
"""Both only with overlay addresses, whose tables may be another account's."""


def listed(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


def documents(resources: dict[str, Any]) -> Iterator[tuple[str, dict[str, Any]]]:
    """Every policy document with the logical id of what it belongs to."""
    for logical_id, resource in resources.items():
        properties = resource.get("Properties", {})
        if "PolicyDocument" in properties:
            yield logical_id, properties["PolicyDocument"]
        for policy in properties.get("Policies", []):
            yield logical_id, policy["PolicyDocument"]


def statements(resources: dict[str, Any], of: str = "") -> list[Statement]:
    return [
        statement
        for logical_id, document in documents(resources)
        for given in listed(document["Statement"])
        for statement in (given["Fn::If"][1] if "Fn::If" in given else given,)
        if of in ("", logical_id)
    ]


def actions(found: list[Statement]) -> set[str]:
    return {action for statement in found for action in listed(statement["Action"])}


def test_every_policy_is_read_here(resources: dict[str, Any]) -> None:
    owners = {logical_id for logical_id, _ in documents(resources)}
    assert owners == {
        "ArbitrationRole",
        "ApiRole",
        "ReconcilerRole",
        "DashboardRole",
        "NodePolicy",
        "OperatorPolicy",
        "DeadLettersPolicy",
        "AlertTopicPolicy",
    }
    roles = {i for i, r in resources.items() if r["Type"] == "AWS::IAM::Role"}
    assert roles == OWN_ROLES, "SAM made no role of its own"
    for role in roles:
        assert "ManagedPolicyArns" not in resources[role]["Properties"]


def test_every_function_has_a_role_of_its_own(resources: dict[str, Any]) -> None:
    functions = [r for r in resources.values() if r["Type"] == "AWS::Lambda::Function"]
    roles = [function["Properties"]["Role"]["Fn::GetAtt"][0] for function in functions]
    # ArbitrationUrgent has the code of Arbitration, makes the same calls and needs the same rights.
    assert sorted(roles) == sorted([*OWN_ROLES, "ArbitrationRole"])


def test_no_action_is_a_wildcard_and_nothing_is_but_allowed(resources: dict[str, Any]) -> None:
    for statement in statements(resources):
        assert statement["Effect"] == "Allow"
        assert not any("*" in action for action in listed(statement["Action"]))
        assert "NotAction" not in statement
        assert "NotResource" not in statement


def test_only_what_knows_no_resource_is_for_any_resource(resources: dict[str, Any]) -> None:
    anywhere = [s for s in statements(resources) if "*" in listed(s.get("Resource", []))]
    assert actions(anywhere) == DESCRIBE | LOOK_AT_ROUTES | GRAPHS
    of_people = actions(statements(resources, "OperatorPolicy"))
    assert actions(statements(resources)) - of_people >= DESCRIBE
    assert of_people >= GRAPHS
    for statement in statements(resources):
        elsewhere = DESCRIBE | MOVE | LOOK_AT_ROUTES | CHANGE_ROUTES | GRAPHS
        if not actions([statement]) & elsewhere:
            for resource in listed(statement["Resource"]):
                names = (":dashboard/${CloudWatchDashboard}", ":event-bus/${AWS::StackName}")
                is_named = str(resource.get("Fn::Sub", "")).endswith(names)
                own = list(resource) in (["Fn::GetAtt"], ["Ref"]) or is_named
                assert own, "the stack's own resources"


@pytest.mark.parametrize("role", ["ArbitrationRole", "ApiRole", "ReconcilerRole"])
def test_addresses_are_moved_only_where_everything_is_tagged(
    resources: dict[str, Any], role: str
) -> None:
    (moving,) = [s for s in statements(resources, role) if actions([s]) & MOVE]
    assert actions([moving]) == MOVE
    assert moving["Condition"] == {
        "Null": {"aws:ResourceTag/eip-arbiter:cluster": "false"},
        "StringEqualsIfExists": {"aws:ResourceTag/eip-arbiter:stack": {"Ref": "AWS::StackName"}},
    }
    kinds = [resource["Fn::Sub"].rpartition(":")[2] for resource in moving["Resource"]]
    assert kinds == ["elastic-ip/*", "instance/*", "network-interface/*"]
    for resource in moving["Resource"]:
        assert "${AWS::Region}:${AWS::AccountId}" in resource["Fn::Sub"]


def test_functions_may_do_what_they_do_and_nothing_else(resources: dict[str, Any]) -> None:
    logs = {"logs:CreateLogStream", "logs:PutLogEvents"}
    table = {"dynamodb:GetItem", "dynamodb:PutItem", "dynamodb:UpdateItem"}
    routes = LOOK_AT_ROUTES | CHANGE_ROUTES | {"sts:AssumeRole"}
    common = logs | table | DESCRIBE | MOVE | routes | {"events:PutEvents", "sns:Publish"}
    # An operator's verb registers nobody, so it describes no instance.
    looking, many = common - {"ec2:DescribeInstances"}, {"dynamodb:BatchGetItem"}
    assert actions(statements(resources, "ApiRole")) == looking | many | {"dynamodb:Query"}
    assert actions(statements(resources, "ReconcilerRole")) == common | many
    assert actions(statements(resources, "ArbitrationRole")) == common | {"sqs:SendMessage"}
    # It shows what there is, and in which zones.
    assert actions(statements(resources, "DashboardRole")) == logs | many | {
        "dynamodb:GetItem",
        "dynamodb:Query",
        "ec2:DescribeInstances",
    }


def test_a_dry_run_of_the_watch_answers_for_the_arbiters_moves(resources: dict[str, Any]) -> None:
    moving = [
        [s for s in statements(resources, role) if actions([s]) & MOVE]
        for role in ("ArbitrationRole", "ReconcilerRole")
    ]
    assert moving[0] == moving[1] != []


MOVES = {ADDRESS_MOVED}


@pytest.mark.parametrize(
    ("role", "kinds"),
    [
        ("ArbitrationRole", MOVES),
        ("ApiRole", MOVES),
        ("ReconcilerRole", MOVES | {PROBLEM_OPENED, PROBLEM_RESOLVED, HEARTBEAT}),
    ],
)
def test_the_arbiter_announces_under_its_own_name_only(
    resources: dict[str, Any], role: str, kinds: set[str]
) -> None:
    (announce,) = [s for s in statements(resources, role) if s["Action"] == "events:PutEvents"]
    assert announce["Resource"]["Fn::Sub"].endswith(":event-bus/${AWS::StackName}")
    equal = announce["Condition"]["ForAllValues:StringEquals"]
    assert equal["events:source"] == SOURCE
    assert set(listed(equal["events:detail-type"])) == kinds
    assert announce["Condition"]["Null"] == dict.fromkeys(equal, "false")
    (mail,) = [s for s in statements(resources, role) if s["Action"] == "sns:Publish"]
    assert mail["Resource"] == {"Ref": "AlertTopic"}


class TestNodePolicy:
    def test_a_node_may_report_and_read_the_table_and_nothing_else(
        self, resources: dict[str, Any]
    ) -> None:
        found = statements(resources, "NodePolicy")
        assert [(s["Action"], s["Resource"]) for s in found] == [
            ("events:PutEvents", {"Fn::GetAtt": ["Bus", "Arn"]}),
            ("dynamodb:GetItem", {"Fn::GetAtt": ["Table", "Arn"]}),
            ("lambda:InvokeFunctionUrl", {"Fn::GetAtt": ["ArbitrationUrgent", "Arn"]}),
            ("lambda:InvokeFunction", {"Fn::GetAtt": ["ArbitrationUrgent", "Arn"]}),
        ]

    def test_a_node_calls_the_function_by_its_url_only_and_as_an_instance(
        self, resources: dict[str, Any]
    ) -> None:
        by_url, invoke = statements(resources, "NodePolicy")[2:]
        for statement in (by_url, invoke):
            assert statement["Condition"]["Null"] == {"ec2:SourceInstanceARN": "false"}
        # An API call's payload is the caller's own, identity included.
        assert invoke["Condition"]["Bool"] == {"lambda:InvokedViaFunctionUrl": "true"}
        url = resources["ArbitrationUrl"]["Properties"]
        assert url["AuthType"] == "AWS_IAM"

    def test_a_node_can_speak_only_for_itself(self, resources: dict[str, Any]) -> None:
        speak = statements(resources, "NodePolicy")[0]
        keys = {"events:source", "events:detail-type"}
        assert speak["Condition"].keys() == {"ForAllValues:StringEquals", "Null"}
        equal = speak["Condition"]["ForAllValues:StringEquals"]
        assert equal == {
            "events:source": f"{SOURCE_PREFIX}${{ec2:SourceInstanceARN}}",
            "events:detail-type": DETAIL_TYPE,
        }
        # ForAllValues is true of a key that is absent, so each key must also be there.
        assert speak["Condition"]["Null"] == dict.fromkeys(keys, "false")

    def test_the_source_that_it_allows_is_the_one_that_agents_send(
        self, resources: dict[str, Any]
    ) -> None:
        condition = statements(resources, "NodePolicy")[0]["Condition"]
        allowed = condition["ForAllValues:StringEquals"]["events:source"]
        instance = "i-0aaaaaaaaaaaaaaa1"
        arn = f"arn:aws:ec2:eu-central-1:123456789012:instance/{instance}"
        assert re.fullmatch(r"[^$]*\$\{ec2:SourceInstanceARN\}", allowed)
        assert allowed.replace("${ec2:SourceInstanceARN}", arn) == build_event_source(
            "aws", "eu-central-1", "123456789012", instance
        )


def test_only_eventbridge_of_this_account_may_write_to_the_dead_letter_queue(
    resources: dict[str, Any],
) -> None:
    (statement,) = statements(resources, "DeadLettersPolicy")
    assert statement["Principal"] == {"Service": "events.amazonaws.com"}
    assert statement["Action"] == "sqs:SendMessage"
    of_account = {"aws:SourceAccount": {"Ref": "AWS::AccountId"}}
    rules = "arn:${AWS::Partition}:events:${AWS::Region}:${AWS::AccountId}:rule/*"
    of_rules = {"aws:SourceArn": {"Fn::Sub": rules}}
    assert statement["Condition"] == {"StringEquals": of_account, "ArnLike": of_rules}


def test_the_topics_policy_admits_only_the_alarms_of_this_account(
    resources: dict[str, Any],
) -> None:
    (alarms,) = statements(resources, "AlertTopicPolicy")
    assert (alarms["Action"], alarms["Resource"]) == ("sns:Publish", {"Ref": "AlertTopic"})
    assert alarms["Principal"] == {"Service": "cloudwatch.amazonaws.com"}
    condition = {"StringEquals": {"aws:SourceAccount": {"Ref": "AWS::AccountId"}}}
    assert alarms["Condition"] == condition


def test_only_rules_may_invoke_a_function_each_its_own_target(resources: dict[str, Any]) -> None:
    permissions = [
        r["Properties"] for r in resources.values() if r["Type"] == "AWS::Lambda::Permission"
    ]
    targets = {
        (logical_id, target["Arn"]["Fn::GetAtt"][0])
        for logical_id, resource in resources.items()
        if resource["Type"] == "AWS::Events::Rule"
        for target in resource["Properties"]["Targets"]
        if "Fn::GetAtt" in target["Arn"]
    }
    allowed = {(p["SourceArn"]["Fn::GetAtt"][0], p["FunctionName"]["Ref"]) for p in permissions}
    assert allowed == targets
    assert {p["Principal"] for p in permissions} == {"events.amazonaws.com"}
