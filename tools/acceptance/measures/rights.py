"""What the bus refuses to a node, and to an administrator."""

from __future__ import annotations

import json

from tools.acceptance import judge
from tools.acceptance.measures.addresses import NO_INSTANCE
from tools.acceptance.measures.notices import put_event
from tools.acceptance.on_node import commands
from tools.acceptance.rows import Row
from tools.acceptance.run import Run
from tools.acceptance.waiting import NeedsError


def identity(run: Run) -> list[Row]:
    """A node puts an event whose source names the other node."""
    if run.rows["own_report"].verdict != "as expected":
        raise NeedsError("own_report")  # a refusal would prove nothing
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
        "forged_report": put_event(run, _source(run, NO_INSTANCE), "Node Report", {}),
        "forged_notice": put_event(run, "eip-arbiter", "Problem Opened", {}),
    }
    return [Row(row, said, judge.good("AccessDenied" in said)) for row, said in answers.items()]


def _source(run: Run, instance: str) -> str:
    names = run.names
    partition = run.stacks.outputs(names.control)["NodePolicyArn"].split(":")[1]
    arn = f"arn:{partition}:ec2:{names.region}:{names.account}:instance/{instance}"
    return f"eip-arbiter.node/{arn}"


def _speak(run: Run, node: str, in_name_of: str) -> str:
    instance = run.instances()[node]
    run.nodes.run(instance, commands.bring_probe())
    said = run.nodes.run(
        instance, commands.ask("speak", _source(run, run.instances()[in_name_of])), seconds=120
    )
    return str(json.loads(said)["answer"])
