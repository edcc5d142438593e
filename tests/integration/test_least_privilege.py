"""The deployed policies, evaluated: all that was called is allowed, and hardly anything else."""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import pytest
from eip_contract.envelope import build_event_source
from eip_contract.report import DETAIL_TYPE
from iam.evaluator import ACCOUNT, FOLDER, Request, evaluate
from needs import needed
from support.cluster_driver import Cluster

from lab.embedded.cloud import EmbeddedAws

pytestmark = pytest.mark.long

TAGGED = {"aws:ResourceTag/eip-arbiter:cluster": "web"}
STACK_TAG = "aws:ResourceTag/eip-arbiter:stack"
EC2 = f"arn:aws:ec2:eu-central-1:{ACCOUNT}"
MOVED = (
    f"{EC2}:elastic-ip/eipalloc-00000000000000001",
    f"{EC2}:instance/i-0aaaaaaaaaaaaaaa1",
    f"{EC2}:network-interface/eni-00000000000000001",
)
UNSEEN = {
    # Lambda itself calls these, which no client here does.
    "logs:CreateLogStream": "writes what the function prints",
    "logs:PutLogEvents": "writes what the function prints",
    "sqs:SendMessage": "Lambda sends what failed to the dead-letter queue",
}
FUNCTIONS = ("Arbitration", "ArbitrationUrgent", "Reconciler", "Api", "Dashboard")


@pytest.fixture(autouse=True)
def _evaluator() -> None:
    """Without Node.js these skip by name; in CI they fail."""
    needed("node", there=shutil.which("node") is not None)
    needed("what npm installs in tests/iam", there=(FOLDER / "node_modules").is_dir())


def policies(aws: EmbeddedAws, function: str) -> list[Any]:
    """The policies of a function's role, with every reference resolved."""
    function_role = "Arbitration" if function == "ArbitrationUrgent" else function
    role = aws.stack.resources[f"{function_role}Role"].properties
    return [policy["PolicyDocument"] for policy in role["Policies"]]


def node_policy(aws: EmbeddedAws) -> list[Any]:
    return [aws.stack.resources["NodePolicy"].properties["PolicyDocument"]]


def granted(documents: list[Any]) -> set[str]:
    found = set()
    for document in documents:
        for statement in document["Statement"]:
            action = statement["Action"]
            found |= {action} if isinstance(action, str) else set(action)
    return found


def table(aws: EmbeddedAws, name: str = "") -> str:
    return f"arn:aws:dynamodb:{aws.region}:{ACCOUNT}:table/{name or aws.outputs['TableName']}"


def bus(aws: EmbeddedAws, name: str = "") -> str:
    return f"arn:aws:events:{aws.region}:{ACCOUNT}:event-bus/{name or aws.outputs['BusName']}"


def put(aws: EmbeddedAws, *, says: str, kind: str, instance: str = "", to: str = "") -> Request:
    """A PutEvents of one entry; from a node, EC2 adds the instance that really asks."""
    context: dict[str, str | list[str]] = {"events:source": [says], "events:detail-type": [kind]}
    if instance:
        context["ec2:SourceInstanceARN"] = f"{EC2}:instance/{instance}"
    return Request("events:PutEvents", bus(aws, to), context)


def requests(aws: EmbeddedAws, action: str, context: Mapping[str, str] = TAGGED) -> list[Request]:
    """What IAM is asked when a function makes this call."""
    service, _, operation = action.partition(":")
    if service == "dynamodb":
        return [Request(action, table(aws))]
    if service == "events":
        return [put(aws, says="eip-arbiter", kind="Address Moved")]
    if service == "sns":
        return [Request(action, aws.stack.resources["AlertTopic"].ref)]
    if operation.startswith("Describe"):
        return [Request(action, "*")]
    kinds = MOVED if operation == "AssociateAddress" else (MOVED[0], MOVED[2])
    return [Request(action, resource, dict(context)) for resource in kinds]


def exercise(aws: EmbeddedAws, cluster: Cluster) -> None:
    """Everything that the functions do, once."""
    cluster.say(cluster.claims("n1", lost=()))
    cluster.say(cluster.runs("n1"))
    cluster.say(cluster.stands_by("n2"))
    aws.invoke("Reconciler", {})
    aws.invoke("Dashboard", {"cluster": cluster.id})
    assert aws.invoke("Api", {"action": "list"}).result["outcome"] == "ok"
    for verb, request in (
        ("status", {}),
        ("history", {}),
        ("plan", {"node": "n1"}),
        ("doctor", {}),
        ("pause", {"minutes": 1}),
        ("silence", {"problem": f"{cluster.id}/pause", "minutes": 1}),
        ("resume", {}),
        ("failover", {"target": "n2"}),
    ):
        assert cluster.operate(verb, **request)["outcome" if verb != "status" else "cluster"]
    cluster.say(cluster.keeps_claiming("n2", lost=()))
    cluster.say(cluster.runs("n2"))
    # A planned stop there, a move by hand, and a start here.
    cluster.say(cluster.report("n2", cause="release"))
    assert cluster.operate("move-ip", target="n1")["outcome"] == "moved"
    cluster.say(cluster.claims("n1", lost=()))
    aws.set_instance_state(cluster.instance("n2"), "stopped")
    cluster.invocations.wait(lambda event: event.get("source") == "aws.ec2", count=2)


@pytest.fixture(scope="module")
def _seen() -> dict[str, set[str]]:
    return {}


@pytest.fixture
def used(aws: EmbeddedAws, cluster: Cluster, _seen: dict[str, set[str]]) -> dict[str, set[str]]:
    """By function, the actions that the journal recorded while everything was done once."""
    if not _seen:
        since = aws.journal.now()
        exercise(aws, cluster)
        for call in aws.journal.calls(since=since):
            if call.principal in FUNCTIONS:
                action = f"{call.service}:{call.operation}"
                _seen.setdefault(call.principal, set()).add(action)
    return _seen


def test_every_call_that_was_made_is_allowed_by_the_role_that_made_it(
    aws: EmbeddedAws, used: dict[str, set[str]]
) -> None:
    assert used.keys() == set(FUNCTIONS)
    asked = [
        (policies(aws, function), request)
        for function, actions in used.items()
        for action in sorted(actions)
        for request in requests(aws, action)
    ]
    assert len(asked) > 20
    answers = evaluate(asked)
    denied = [
        (r.action, r.resource) for (_, r), a in zip(asked, answers, strict=True) if a != "Allowed"
    ]
    assert denied == []


RARE = {
    ("Arbitration", "ec2:DisassociateAddress"): "a move that EC2 has failed for a minute",
    ("Reconciler", "ec2:DisassociateAddress"): "the same, when no report comes",
    ("Api", "ec2:DisassociateAddress"): "the same, after an operator's command",
    ("Reconciler", "dynamodb:UpdateItem"): "R031 commits and settles",
    ("Reconciler", "sns:Publish"): "a problem that lasts",
}


def test_nothing_is_granted_but_what_is_used(aws: EmbeddedAws, used: dict[str, set[str]]) -> None:
    # The two that run the same code have one role, whose rights the two use between them.
    of_role = {**used, "Arbitration": used["Arbitration"] | used["ArbitrationUrgent"]}
    for function in ("Arbitration", "Reconciler", "Api", "Dashboard"):
        unused = granted(policies(aws, function)) - of_role[function] - UNSEEN.keys()
        assert unused <= {action for who, action in RARE if who == function}, function


def test_a_call_to_anything_else_is_denied_to_every_function(aws: EmbeddedAws) -> None:
    asked: list[tuple[list[Any], Request]] = []
    for function in FUNCTIONS:
        own = policies(aws, function)
        asked += [(own, request) for request in requests(aws, "ec2:AssociateAddress", {})]
        asked += [(own, request) for request in requests(aws, "ec2:DisassociateAddress", {})]
        asked += [
            (own, Request("dynamodb:GetItem", table(aws, "other"))),
            (own, Request("dynamodb:DeleteItem", table(aws))),
            (own, Request("sns:Publish", f"arn:aws:sns:{aws.region}:{ACCOUNT}:other")),
            (own, Request("dynamodb:DeleteTable", table(aws))),
            (own, Request("ec2:ReleaseAddress", MOVED[0], TAGGED)),
            (own, Request("ec2:TerminateInstances", MOVED[1], TAGGED)),
            (own, put(aws, says="eip-arbiter", kind="Address Moved", to="other")),
            (own, put(aws, says="eip-arbiter", kind=DETAIL_TYPE)),
            (own, put(aws, says="eip-arbiter.node/x", kind="Address Moved")),
        ]
    allowed = [r for (_, r), a in zip(asked, evaluate(asked), strict=True) if a == "Allowed"]
    assert allowed == []


def test_an_address_that_is_not_tagged_is_denied_even_beside_tagged_ones(
    aws: EmbeddedAws,
) -> None:
    own = policies(aws, "Arbitration")
    for untagged in range(len(MOVED)):
        asked = [
            (own, replace(request, context={} if number == untagged else TAGGED))
            for number, request in enumerate(requests(aws, "ec2:AssociateAddress"))
        ]
        answers = evaluate(asked)
        assert answers.count("Allowed") == len(MOVED) - 1
        assert answers[untagged] != "Allowed"


def test_an_address_of_another_stack_is_denied(aws: EmbeddedAws) -> None:
    asked = [
        (policies(aws, function), Request(action, MOVED[0], {**TAGGED, STACK_TAG: stack}))
        for stack in (aws.site.name, "other")
        for function in ("Arbitration", "Reconciler", "Api")
        for action in ("ec2:AssociateAddress", "ec2:DisassociateAddress")
    ]
    assert evaluate(asked) == ["Allowed"] * 6 + ["ImplicitlyDenied"] * 6


class TestWhoMayDoEverything:
    WIDE = (
        {"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Action": "*", "Resource": "*"}},
    )
    NODE = "i-0aaaaaaaaaaaaaaa1"
    SOURCE = build_event_source("aws", "eu-central-1", ACCOUNT, NODE)

    def at_the_bus(self, aws: EmbeddedAws, request: Request, role: str = "") -> Request:
        role = role or request.principal
        policy = aws.stack.resources["Bus"].properties["Policy"]
        context = {**request.context, "aws:PrincipalArn": role}
        return replace(request, context=context, principal=role, resource_policy=policy)

    def test_forges_no_report_and_no_notice(self, aws: EmbeddedAws) -> None:
        forged = [
            put(aws, says=source, kind=kind, instance=instance)
            for source, kind in ((self.SOURCE, DETAIL_TYPE), ("eip-arbiter", "Address Moved"))
            for instance in ("", "i-0bbbbbbbbbbbbbbb2")
        ]
        own = put(aws, says=self.SOURCE, kind=DETAIL_TYPE, instance=self.NODE)
        mixed = {"events:source": [self.SOURCE, "eip-arbiter"]}
        forged.append(replace(own, context={**own.context, **mixed}))
        asked = [*forged, *(self.at_the_bus(aws, request) for request in forged)]
        answers = evaluate([(self.WIDE, request) for request in asked])
        assert answers == ["Allowed"] * 5 + ["ExplicitlyDenied"] * 5

    def test_while_nodes_and_functions_still_reach_the_bus(self, aws: EmbeddedAws) -> None:
        report = put(aws, says=self.SOURCE, kind=DETAIL_TYPE, instance=self.NODE)
        notice = put(aws, says="eip-arbiter", kind="Address Moved")
        asked = [(node_policy(aws), self.at_the_bus(aws, report))]
        for function in ("Arbitration", "Reconciler", "Api"):
            role = aws.stack.resources[function].properties["Role"]
            asked.append((policies(aws, function), self.at_the_bus(aws, notice, role)))
        assert evaluate(asked) == ["Allowed"] * 4

    def test_may_call_the_url_which_is_a_documented_limit(self, aws: EmbeddedAws) -> None:
        function = aws.functions.get("ArbitrationUrgent").spec.arn
        signed = {"lambda:FunctionUrlAuthType": "AWS_IAM"}
        request = Request("lambda:InvokeFunctionUrl", function, signed)
        assert evaluate([(self.WIDE, request)]) == ["Allowed"]


class TestANode:
    ME, OTHER = "i-0aaaaaaaaaaaaaaa1", "i-0bbbbbbbbbbbbbbb2"

    def source(self, instance: str) -> str:
        return build_event_source("aws", "eu-central-1", ACCOUNT, instance)

    def test_may_report_for_itself_and_read_the_state(self, aws: EmbeddedAws) -> None:
        own = put(aws, says=self.source(self.ME), kind=DETAIL_TYPE, instance=self.ME)
        read = Request("dynamodb:GetItem", table(aws))
        assert evaluate([(node_policy(aws), r) for r in (own, read)]) == ["Allowed"] * 2

    def test_may_call_the_arbiter_by_its_url_and_by_nothing_else(self, aws: EmbeddedAws) -> None:
        function = aws.functions.get("ArbitrationUrgent").spec.arn
        me = {"ec2:SourceInstanceARN": f"{EC2}:instance/{self.ME}"}
        signed = {"lambda:FunctionUrlAuthType": "AWS_IAM"}
        by_url = {"lambda:InvokedViaFunctionUrl": "true"}

        def answers(*asked: tuple[str, dict[str, str]]) -> list[str]:
            requests = [Request(f"lambda:{action}", function, dict(c)) for action, c in asked]
            return evaluate([(node_policy(aws), request) for request in requests])

        allowed = answers(
            ("InvokeFunctionUrl", {**me, **signed}), ("InvokeFunction", {**me, **by_url})
        )
        assert allowed == ["Allowed"] * 2
        denied = answers(
            # By the API it would write its own identity into the payload.
            ("InvokeFunction", me),
            ("InvokeFunction", {**me, "lambda:InvokedViaFunctionUrl": "false"}),
            # Another session of the role could bear an instance's name.
            ("InvokeFunctionUrl", signed),
            ("InvokeFunction", by_url),
        )
        assert "Allowed" not in denied

    def test_may_do_nothing_else(self, aws: EmbeddedAws) -> None:
        me, mine = self.ME, self.source(self.ME)
        report = put(aws, says=mine, kind=DETAIL_TYPE, instance=me)
        mixed = {"events:source": [mine, self.source(self.OTHER)]}
        denied = [
            put(aws, says=self.source(self.OTHER), kind=DETAIL_TYPE, instance=me),
            put(aws, says="eip-arbiter", kind=DETAIL_TYPE, instance=me),
            put(aws, says=mine, kind="Address Moved", instance=me),
            put(aws, says=mine, kind=DETAIL_TYPE, instance=me, to="other"),
            put(aws, says=mine, kind=DETAIL_TYPE, instance=me, to="default"),
            # Its credentials, used from elsewhere: there is no instance then.
            put(aws, says=mine, kind=DETAIL_TYPE),
            # One entry for itself and one for another node, in the same call.
            replace(report, context={**report.context, **mixed}),
            replace(report, context={"ec2:SourceInstanceARN": f"{EC2}:instance/{me}"}),
            Request("dynamodb:GetItem", table(aws, "other")),
            Request("dynamodb:PutItem", table(aws)),
            Request("dynamodb:UpdateItem", table(aws)),
            Request("dynamodb:Query", table(aws)),
            Request("ec2:DescribeAddresses", "*"),
            *(Request("ec2:AssociateAddress", resource, TAGGED) for resource in MOVED),
            Request("lambda:InvokeFunction", aws.functions.get("Api").spec.arn),
        ]
        answers = evaluate([(node_policy(aws), request) for request in denied])
        assert [r for r, a in zip(denied, answers, strict=True) if a == "Allowed"] == []


def test_an_operator_may_invoke_the_two_functions_for_people_only(aws: EmbeddedAws) -> None:
    own = [aws.stack.resources["OperatorPolicy"].properties["PolicyDocument"]]
    arns = {name: aws.functions.get(name).spec.arn for name in FUNCTIONS}
    asked = [(own, Request("lambda:InvokeFunction", arn)) for arn in arns.values()]
    allowed = [answer == "Allowed" for answer in evaluate(asked)]
    assert dict(zip(arns, allowed, strict=True)) == {
        "Arbitration": False,
        "ArbitrationUrgent": False,
        "Reconciler": False,
        "Api": True,
        "Dashboard": True,
    }


def test_an_operator_finds_the_function_and_the_dashboard(aws: EmbeddedAws) -> None:
    own = [aws.stack.resources["OperatorPolicy"].properties["PolicyDocument"]]
    here = f"{aws.region}:{aws.account_id}"
    stack = f"arn:aws:cloudformation:{here}:stack"
    board = f"arn:aws:cloudwatch::{aws.account_id}:dashboard"
    allowed = [
        Request("cloudformation:DescribeStacks", f"{stack}/{aws.site.name}/local"),
        Request("cloudwatch:GetDashboard", f"{board}/{aws.site.name}-{aws.region}"),
        Request("logs:GetQueryResults", "*"),
    ]
    denied = [
        Request("cloudformation:DescribeStacks", f"{stack}/other/local"),
        Request("cloudwatch:GetDashboard", f"{board}/other"),
    ]
    answers = evaluate([(own, request) for request in (*allowed, *denied)])
    assert [answer == "Allowed" for answer in answers] == [True, True, True, False, False]
