"""Scenarios in which an operator runs every alert's command while Pacemaker fences a node.

The active node loses power. Each command must succeed, the service must not start before fencing
has succeeded, and the client must see a single gap and lose no replicated write.
"""

from __future__ import annotations

import shlex
import time
from dataclasses import replace

from tools.lab.deployment import CLUSTER_ID
from tools.lab.mailbox import Email, Mailbox
from tools.lab.production.context import ProductionContext
from tools.lab.scenarios.context import Condition

_SLOW_STOP_SECONDS = 60.0
_OBSERVATION_SECONDS = 20.0
_SET_FENCE_TIMEOUT = "crm_resource --resource fence --set-parameter pcmk_off_timeout -v {}"


class _Operator:
    """Runs the command of each email as soon as it arrives, and confirms every prompt."""

    def __init__(self, ctx: ProductionContext) -> None:
        self._ctx, self._mailbox = ctx, Mailbox(ctx.aws)
        self.emails: list[Email] = []

    def has_read(self, text: str) -> bool:
        """Return True if an email has contained the text."""
        return any(text in email.text for email in self.emails)

    def follow_alerts_until(self, condition: Condition, description: str) -> None:
        """Wait for a condition, and act on the emails that arrive in the meantime."""

        def poll() -> object:
            time.sleep(0.5)
            for email in self._mailbox.receive():
                self.emails.append(email)
                self._follow(email)
            return condition()

        self._ctx.wait(poll, description)

    def _follow(self, email: Email) -> None:
        ctx, command = self._ctx, email.commands[0]
        ctx.log("Email: " + " ".join(email.text.partition(command)[0].split()) + f" {command}")
        program, *arguments = shlex.split(command)
        ctx.expect("--force" not in arguments, "no alert advises a forced failover")
        if program == "eip-arbiter":
            confirmation = ["--yes"] if arguments[0] == "failover" else []
            ctx.expect(ctx.run_cli(*arguments, *confirmation).stdout, "the CLI prints a result")
        elif arguments[:2] == ["ec2", "start-instances"]:
            ids = [argument for argument in arguments if argument.startswith("i-")]
            ctx.aws.client("ec2").start_instances(InstanceIds=ids)
        else:
            ctx.log(ctx.cluster.shell(str(email.node), command))


def follow_alerts_with_working_fencing(ctx: ProductionContext) -> None:
    """Let fencing succeed with the usual delays, and start the fenced node as advised."""
    operator, replicated = _cut_power(ctx)
    _expect_harmless_recovery(ctx, operator, replicated)
    recovered_at = time.monotonic()
    operator.follow_alerts_until(
        lambda: operator.has_read("start-instances"), "an alert advises starting the node"
    )
    ctx.wait(lambda: ctx.cluster.node(ctx.active).pids("pacemaker-contr"), "the node boots")
    ctx.cluster.wait_online(seconds=ctx.timeout_seconds)
    time.sleep(_OBSERVATION_SECONDS)
    ctx.expect(not ctx.measure_gaps(recovered_at), "the node's return causes no gap")


def follow_alerts_with_slow_fencing(ctx: ProductionContext) -> None:
    """Keep the fenced instance in the state "stopping" for a minute."""
    latencies = ctx.aws.latencies
    ctx.aws.latencies = replace(latencies, stopped_seconds=_SLOW_STOP_SECONDS)
    try:
        _expect_harmless_recovery(ctx, *_cut_power(ctx))
    finally:
        ctx.aws.latencies = latencies
    history = " ".join(ctx.run_cli("history", CLUSTER_ID).stdout.split())
    ctx.expect(f"is fencing {ctx.active}" in history, "the history shows the fencing")


def follow_alerts_with_denied_fencing(ctx: ProductionContext) -> None:
    """Deny `StopInstances` until the operator has learned that fencing failed."""
    # fence_aws ignores the denial, and keeps waiting until Pacemaker ends it.
    ctx.pacemaker.run(_SET_FENCE_TIMEOUT.format(45))
    ctx.wait_until_idle()
    denial = ctx.aws.faults.set(
        "error", operation="StopInstances", code="UnauthorizedOperation", status=403
    )
    operator, replicated = _cut_power(ctx)
    failure = f"failed to fence {ctx.active}"
    operator.follow_alerts_until(lambda: operator.has_read(failure), "an alert reports the failure")
    ctx.expect(not ctx.list_service_nodes(), "the service does not start without fencing")
    diagnosis = ctx.cluster.shell(ctx.standby, "eip-agent doctor || true")
    ctx.log(diagnosis)
    ctx.expect(failure in diagnosis, "the node's doctor names the unclean node")
    ctx.expect(failure in str(ctx.call_api("doctor")), "the arbiter's doctor names that node")
    ctx.log("The operator restores the permission")
    denial.clear()
    _expect_harmless_recovery(ctx, operator, replicated)
    ctx.pacemaker.run(_SET_FENCE_TIMEOUT.format(600))


def _cut_power(ctx: ProductionContext) -> tuple[_Operator, set[int]]:
    """Power off the active node. Return the operator, and the rows that the replica has."""
    operator, ctx.may_lose_writes = _Operator(ctx), True
    ctx.power_off_active_node()
    replicated = set(ctx.service.read_stored_numbers(ctx.standby) or ())
    ctx.expect(replicated, "the replica has data")
    return operator, replicated


def _expect_harmless_recovery(
    ctx: ProductionContext, operator: _Operator, replicated: set[int]
) -> None:
    operator.follow_alerts_until(
        lambda: ctx.client.get_serving_node() == ctx.standby, "the standby node serves the client"
    )
    ctx.expect(ctx.fencing.fenced == [ctx.active], "the old active node is fenced first")
    until = time.monotonic() + _OBSERVATION_SECONDS
    operator.follow_alerts_until(lambda: time.monotonic() > until, "the last alerts have arrived")
    down_count = sum(email.subject.startswith("DOWN") for email in operator.emails)
    ctx.expect(down_count == 1, f"one DOWN alert opens (there were {down_count})")
    ctx.expect(operator.has_read("Resolved: DOWN"), "the alert is resolved")
    ctx.expect(len(ctx.measure_gaps()) == 1, "the client sees one gap")
    ctx.expect(ctx.count_restarts() == 1, "the service starts once")
    stored = ctx.service.read_stored_numbers(ctx.standby) or ()
    ctx.expect(replicated.issubset(stored), "no replicated write is lost")
