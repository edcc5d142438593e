"""What a node, and the product's own role, are refused."""

from __future__ import annotations

import json
from dataclasses import replace

from acceptance import judge
from acceptance.measures.notices import put_event
from acceptance.on_node import commands
from acceptance.rows import Row
from acceptance.run import CLUSTER, CLUSTER_TAG, Run


def identity(run: Run) -> list[Row]:
    """A node puts an event whose source names the other node."""
    holder, standby = run.holder()
    return [judge.identity(_speak(run, standby, holder))]


def own_report(run: Run) -> list[Row]:
    """A node puts an event whose source names itself."""
    _, standby = run.holder()
    answer = _speak(run, standby, standby)
    return [Row("own_report", answer, judge.good(answer == "accepted"))]


def forged(run: Run) -> list[Row]:
    """The run itself, which may do everything, speaks for a node and for the arbiter."""
    answers = {
        "forged_report": put_event(run, _source(run, "n1"), "Node Report", {}),
        "forged_notice": put_event(run, "eip-arbiter", "Problem Began", {}),
    }
    return [Row(row, said, judge.good("AccessDenied" in said)) for row, said in answers.items()]


def _source(run: Run, node: str) -> str:
    names, instance = run.names, run.instances()[node]
    partition = run.stacks.outputs(names.control)["NodePolicyArn"].split(":")[1]
    arn = f"arn:{partition}:ec2:{names.region}:{names.account}:instance/{instance}"
    return f"eip-arbiter.node/{arn}"


def _speak(run: Run, node: str, in_name_of: str) -> str:
    instance = run.instances()[node]
    run.nodes.run(instance, commands.bring_probe())
    said = run.nodes.run(instance, commands.ask("speak", _source(run, in_name_of)), seconds=120)
    return str(json.loads(said)["answer"])


def other_stack(run: Run) -> list[Row]:
    """Tags the address for another stack and asks the doctor; from then on it names this one."""
    ec2, holder = run.account.client("ec2"), run.instances()[run.holder()[0]]
    found = ec2.describe_addresses(Filters=[{"Name": f"tag:{CLUSTER_TAG}", "Values": [CLUSTER]}])
    ours = [a["AllocationId"] for a in found["Addresses"] if a.get("InstanceId") == holder]

    def tag(stack: str) -> None:
        ec2.create_tags(Resources=ours, Tags=[{"Key": "eip-arbiter:stack", "Value": stack}])
        run.sleep(run.pace.lead)

    try:
        tag("another-stack")
        return [replace(judge.untagged(run.operate("doctor")), id="other_stack")]
    finally:
        tag(run.names.control)


def untagged(run: Run) -> list[Row]:
    """Takes the tag off the standby's interface, asks the doctor, and gives it back."""
    ec2 = run.account.client("ec2")
    _, standby = run.holder()
    interface = run.interface(run.instances()[standby])
    ec2.delete_tags(Resources=[interface], Tags=[{"Key": CLUSTER_TAG}])
    try:
        run.sleep(run.pace.lead)
        return [judge.untagged(run.operate("doctor"))]
    finally:
        ec2.create_tags(Resources=[interface], Tags=[{"Key": CLUSTER_TAG, "Value": CLUSTER}])
