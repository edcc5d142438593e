"""From nothing to a healthy cluster. Each step can be repeated, and finds what is there already."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from tools.acceptance import judge
from tools.acceptance.measures import room
from tools.acceptance.measures.notices import queue_url
from tools.acceptance.on_node import commands
from tools.acceptance.packaging import (
    CLASSIC,
    admin_cidr,
    classic_parameters,
    make_bucket,
    template_of,
)
from tools.acceptance.rows import Row, failed
from tools.acceptance.run import Run
from tools.acceptance.waiting import AcceptanceError, NeedsError, TooLateError, reason

CONTROL = {"EnableOverlayIps": "true"}
"""The parameters of the product's stack."""
_OF_THE_URL = re.compile(r"ArbitrationUrl|Lambda::Url|FunctionUrl")
_URL_CHECK = "Function URL"


def control_stack(run: Run) -> list[Row]:
    """Makes the product's stack; without its function URL where that is what AWS refuses."""
    s3, names = run.account.client("s3"), run.names
    row = Row("control_stack", "deployed", "as expected")
    if run.stacks.find(names.control) is None:
        run.say("packing the product")
        make_bucket(s3, names)
        template = template_of(s3, names.bucket, run.control_template())
        try:
            run.stacks.make(names.control, template, CONTROL)
        except (AcceptanceError, ClientError) as error:
            if not _OF_THE_URL.search(str(error)):
                raise
            run.stacks.delete(names.control)
            run.stacks.make(names.control, template, {**CONTROL, "EnableFunctionUrl": "false"})
            row = Row("control_stack", f"only with EnableFunctionUrl=false: {error}", "otherwise")
    queue_url(run)  # before anything is announced
    return [row]


def nodes_stack(run: Run) -> list[Row]:
    """Makes the classic stack, whose page this machine may ask for."""
    s3, names, client = run.account.client("s3"), run.names, run.account.outside.address()
    if run.stacks.find(names.classic) is not None:
        run.stacks.change(names.classic, "AdminCidr", admin_cidr(client))
        return [Row("nodes_stack", "deployed", "as expected")]
    template = template_of(s3, names.bucket, CLASSIC)

    def make(zones: tuple[str, str]) -> None:
        parameters = classic_parameters(s3, names, run.agent_package(), client, zones)
        run.stacks.make(names.classic, template, parameters)

    try:
        make(("", ""))  # as a user does: the template chooses
    except (AcceptanceError, ClientError) as error:
        if "Zone" not in str(error) or not all(zones := room.zones(run.account)):
            raise
        run.stacks.delete(names.classic)
        make(zones)
        given = "FirstZone={} SecondZone={}".format(*zones)
        return [Row("nodes_stack", f"only with {given}: {error}", "otherwise")]
    return [Row("nodes_stack", "deployed", "as expected")]


def tags(run: Run) -> list[Row]:
    """Counts the tags. An interface stays as it is, so that `doctor` shows whether it needs one."""
    instances = list(run.instances().values())
    bare = run.untagged(instances)
    interfaces = len(instances) - len(run.untagged([run.interface(i) for i in instances]))
    run.tag(bare)
    measured = f"{len(instances) - len(bare)} of 2 instances, {interfaces} of 2 interfaces"
    return [Row("tags", measured, judge.good(not bare), {"interfaces_tagged": interfaces})]


def reachable(run: Run) -> list[Row]:
    """Waits for the Systems Manager; without it, only the consoles say what the nodes did."""
    try:
        run.nodes.await_online(list(run.instances().values()), run.say)
    except TooLateError as error:
        ends = [f"{node}'s console: {_console(run, i)}" for node, i in run.instances().items()]
        return [failed("commands", "; ".join([str(error), *ends]))]
    return [Row("commands", "both are online", "as expected")]


def _console(run: Run, instance: str) -> str:
    try:
        shown = run.account.client("ec2").get_console_output(InstanceId=instance, Latest=True)
    except (BotoCoreError, ClientError) as error:
        return reason(error)
    # The lines with the instance's host keys and the like say nothing.
    lines = [line for line in shown.get("Output", "").splitlines() if "cloud-init" in line]
    return " / ".join(lines[-10:]) or "nothing of cloud-init"


def boot(run: Run) -> list[Row]:
    """Waits until both boots are done, or one has failed: the other would wait for it in vain."""
    said = dict[str, str]()

    def states() -> set[str]:
        return {"".join(re.findall(r"^status: (\w+)", t, re.MULTILINE)[:1]) for t in said.values()}

    def ended() -> bool:
        for node, instance in run.instances().items():
            try:
                said[node] = run.nodes.run(instance, commands.BOOT)
            except AcceptanceError as error:
                said[node] = str(error)
        return states() == {"done"} or "error" in states()

    run.pace.within(ended, run.pace.boot)
    if states() == {"done"}:
        return [Row("boot", "both are done", "as expected")]
    ends = [f"{node}: {' / '.join(text.splitlines())}" for node, text in said.items()]
    return [failed("boot", "; ".join(ends))]


def doctor(run: Run) -> list[Row]:
    """Waits until a failover would work, and helps where the run can."""
    # Without the Systems Manager the boots may still be under way.
    has_booted = run.has("boot")
    if run.has("commands") and not has_booted and run.trouble():
        raise NeedsError("boot")
    trouble, helped = run.get_well(run.pace.ready + (0 if has_booted else run.pace.boot))
    if not trouble:
        return [Row("doctor", run.operate("doctor")["message"], "as expected")]
    if still := run.trouble():
        return [failed("doctor", f"{still} The run {helped}, in vain.")]
    return [Row("doctor", f"{trouble} Healthy after the run {helped}.", "otherwise")]


def node_doctor(run: Run) -> list[Row]:
    """What breaks a failover, and what the agents warn of."""
    found = list[tuple[str, Mapping[str, Any]]]()

    def passes() -> bool:
        found[:] = [(node, f) for node in run.instances() for f in _findings(run, node)]
        return all(f["level"] != "failure" for _, f in found)

    # Just after a start, the arbiter may be some reports behind.
    is_fine = run.pace.within(passes, run.pace.message if run.has("doctor") else 0)
    # The function URL has a row of its own.
    bad = [(n, f) for n, f in found if f["level"] in {"failure", "warning"} and not _is_url(f)]
    measured = "; ".join(f"{node}: {_shown(f)}" for node, f in bad) or f"{len(found)} checks pass"
    return [Row("node_doctor", measured, judge.good(is_fine))]


def function_url(run: Run) -> list[Row]:
    """The agent's doctor sends its last report to the URL once more."""
    if run.stacks.outputs(run.names.control)["FunctionUrl"] == "none":
        raise NeedsError("control_stack")
    found = [f for f in _findings(run, run.holder()[1]) if _is_url(f)]
    if not found or found[0]["level"] == "note":
        raise AcceptanceError(found[0]["message"] if found else "the agent's doctor did not try it")
    return [Row("function_url", found[0]["message"], judge.good(found[0]["level"] == "ok"))]


def _findings(run: Run, node: str) -> list[Mapping[str, Any]]:
    return list(json.loads(run.nodes.run(run.instances()[node], commands.DOCTOR))["findings"])


def _is_url(finding: Mapping[str, Any]) -> bool:
    return bool(finding["check"] == _URL_CHECK)


def _shown(finding: Mapping[str, Any]) -> str:
    return (
        f"{finding['level']}: {finding['check']}: {finding['message']} -> {finding['remediation']}"
    )
