"""Only the nodes report, and only the arbiter writes its state, unless a parameter turns that off.

In the emulator, a principal such as `intruder` has every permission in its own policies.
"""

from __future__ import annotations

import json
from functools import partial

import pytest
from botocore.exceptions import ClientError
from eip_agent.aws.http import AwsError

from tests import ROOT
from tests.deploy.releases import export_previous_release
from tests.integration.arbitration.test_function_url import call_url, send_report
from tools.lab.emulator.stack import Stack
from tools.lab.emulator.translate import translate

OFF = {"EnableResourcePolicies": "false"}
RULES = ("ArbitrationNodeReport", "ArbitrationInstanceState")


@pytest.fixture
def update(aws):
    """Provide a function that updates the stack, and restore the stack after the test."""

    def apply(parameters=None, source=ROOT, on_step=lambda _name: None):
        stack = Stack(translate(source / "template.yaml", parameters), aws.context, aws.stack)
        stack.on_step = on_step
        stack.deploy()
        aws.stack = stack

    yield apply
    apply()


def is_denied(call):
    try:
        call()
    except (ClientError, AwsError) as error:
        assert "AccessDeniedException" in str(error)  # noqa: PT017 - the call may also succeed
        return True
    return False


def list_forgeries(cluster):
    """Return calls that forge an event of EC2, or a report of n2 about its steady state."""
    aws, instance = cluster.aws, cluster.instance("n2")
    client, name = aws.client("lambda", "intruder"), aws.outputs["ArbitrationFunction"]
    detail = {"instance-id": "i-0123456789abcdef0", "state": "stopped"}
    event = json.dumps({"source": "aws.ec2", "detail": detail})
    invoke = partial(client.invoke, FunctionName=name, Payload=event)
    aws.sessions["compromised"] = f"broad-role/{instance}"
    on_instance = aws.client("lambda", "compromised")
    return [
        invoke,
        partial(invoke, Qualifier="$LATEST"),
        partial(invoke, InvocationType="Event"),
        partial(client.invoke_async, FunctionName=name, InvokeArgs=event.encode()),
        partial(on_instance.invoke, FunctionName=name, Payload=event),
    ]


def list_writes(cluster):
    client, table = cluster.aws.client("dynamodb", "intruder"), cluster.table_name
    key = {"pk": {"S": "forged"}, "sk": {"S": "state"}}
    put = {"TableName": table, "Item": key}
    return [
        partial(client.put_item, **put),
        partial(client.update_item, TableName=table, Key=key, UpdateExpression="REMOVE a"),
        partial(client.batch_write_item, RequestItems={table: [{"PutRequest": {"Item": key}}]}),
        partial(client.transact_write_items, TransactItems=[{"Put": put}]),
    ]


def test_role_with_all_permissions_cannot_forge_a_report(cluster):
    assert all(map(is_denied, list_forgeries(cluster)))
    report = cluster.stands_by("n2").to_detail()
    assert is_denied(partial(call_url, cluster, report, "intruder"))


def test_role_with_all_permissions_cannot_put_or_update_an_item(cluster):
    before = cluster.table()
    assert all(map(is_denied, list_writes(cluster)))
    assert cluster.table() == before


@pytest.mark.slow
def test_state_can_be_deleted_and_is_rebuilt(cluster):
    cluster.settle_on_n1()
    key = {"pk": {"S": f"cluster#{cluster.id}"}, "sk": {"S": "state"}}
    deleted = cluster.aws.client("dynamodb").delete_item(
        TableName=cluster.table_name, Key=key, ReturnValues="ALL_OLD"
    )
    assert "Attributes" in deleted
    assert cluster.send(cluster.runs("n1")).error is None
    assert cluster.instance("n1") in cluster.snapshot.nodes


@pytest.mark.slow
def test_plain_invocation_forces_a_failover(cluster):
    cluster.settle_on_n1()
    payload = json.loads((ROOT / "events/invoke/failover-forced.json").read_text())
    payload |= {"cluster": cluster.id, "target": "n2", "wait_seconds": 0}
    response = cluster.aws.client("lambda").invoke(
        FunctionName=cluster.aws.outputs["ApiFunction"], Payload=json.dumps(payload)
    )
    result = json.load(response["Payload"])
    assert result["outcome"] == "accepted"
    cluster.send(cluster.report("n1", state="stopped", public_ips=(cluster.public_ip,)))
    cluster.send(cluster.keeps_claiming("n2", lost=()))
    assert (cluster.world.holder(), cluster.address.decision.rule) == ("n2", "failover-request")


@pytest.mark.slow
def test_parameter_removes_each_deny_and_restores_it(cluster, update):
    update(OFF)
    assert not any(map(is_denied, [*list_forgeries(cluster), *list_writes(cluster)]))
    assert "Deny" not in str(cluster.aws.functions.get("Arbitration").policy)
    update()
    assert all(map(is_denied, [*list_forgeries(cluster), *list_writes(cluster)]))


@pytest.mark.slow
@pytest.mark.parametrize("parameters", [{}, OFF], ids=["on", "off"])
@pytest.mark.parametrize("transport", ["EventBridge", "function URL"])
def test_cluster_fails_over(cluster, update, parameters, transport):
    update(parameters)
    send = cluster.send if transport == "EventBridge" else partial(send_report, cluster)
    cluster.settle_on_n1()
    send(cluster.report("n1", state="stopped", public_ips=(cluster.public_ip,)))
    send(cluster.keeps_claiming("n2", lost=()))
    assert cluster.world.holder() == "n2"


@pytest.mark.nightly
def test_arbiter_works_at_every_step_of_an_upgrade_and_a_rollback(aws, update, tmp_path):
    previous = export_previous_release(tmp_path / "previous")
    function, table = aws.functions.get("Arbitration"), aws.outputs["TableName"]
    rules = [aws.stack.resources[name].attributes["Arn"] for name in RULES]
    arbiter = aws.client("dynamodb", "Arbitration")
    arbiter.meta.events.register(
        "before-sign",
        lambda request, **_: request.headers.add_header("X-Amz-Security-Token", function.spec.name),
    )
    steps = []

    def check(step):
        steps.append(step)
        for rule in rules:
            invoker = (function.spec.arn, "events.amazonaws.com", rule)
            assert aws.functions.check_invoke_permission(*invoker) is None, step
        arbiter.put_item(TableName=table, Item={"pk": {"S": "step"}, "sk": {"S": "step"}})

    update(source=previous)
    function.policy = [each for each in function.policy if each["Sid"].startswith(aws.stack.name)]
    assert len(function.policy) == len(RULES), "a new stack of that release has only permissions"
    for parameters, source in [({}, ROOT), ({}, previous), ({}, ROOT), (OFF, ROOT), ({}, previous)]:
        update(parameters, source, check)
    assert {"ArbitrationPolicy", "ArbitrationNodeReportPermission", "Table"} <= set(steps)
    assert "Deny" not in str(function.policy)
