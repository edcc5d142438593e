"""The steps that the switchover scenarios share. `ctx.standby` is the target of each move."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator

from tools.lab.cluster.protocol import ClusterError
from tools.lab.deployment import CLUSTER_ID
from tools.lab.production.context import ProductionContext
from tools.lab.production.web import SLOW_AGENT, SlowService

STOP_SECONDS = 8
RETURN_SECONDS = 25
"""The time from the end of a stop until the service runs again, on a busy machine."""


def request_switchover(ctx: ProductionContext) -> None:
    """Submit a switchover without waiting for its outcome."""
    response = ctx.call_api("switchover", target=ctx.standby, wait_seconds=0)
    if response.get("outcome") != "accepted":
        raise ClusterError(f"the switchover was not accepted: {response}")


def wait_until_ready(ctx: ProductionContext) -> None:
    """Wait until a switchover would be accepted after a change of the configuration."""
    ctx.wait_until_idle()
    dry_run = {"target": ctx.standby, "dry_run": True}
    ctx.wait(lambda: "plan" in ctx.call_api("switchover", **dry_run), "a switchover is possible")


def begin_slow_stop(ctx: ProductionContext, seconds: float = STOP_SECONDS) -> None:
    """Request a switchover, and return while the service is stopping on the old node."""
    ctx.get_service(SlowService).set_delay(ctx.active, "stop", seconds)
    request_switchover(ctx)
    ctx.wait(lambda: not ctx.service.is_active(ctx.active), "the stop has begun")


def expect_move(ctx: ProductionContext, *command: str, target: str = "") -> None:
    """Run a CLI command (default: `switchover`), which must succeed only once the target serves."""
    target = target or ctx.standby
    process = ctx.run_cli(*(command or ["switchover"]), CLUSTER_ID, "--to", target, "--yes")
    ctx.expect(process.returncode == 0, "the CLI reports success")
    ctx.expect(ctx.service.is_active(target), f"the service runs on {target} when the CLI exits")
    ctx.wait_for_constraint_removal()
    ctx.wait_until_idle()
    ctx.wait_until_served(target, seconds=RETURN_SECONDS)


def expect_failed_switchover(ctx: ProductionContext, resource: str) -> None:
    """Run a switchover, which must fail and name the resource that caused that."""
    process = ctx.run_cli("switchover", CLUSTER_ID, "--to", ctx.standby, "--yes")
    ctx.expect(process.returncode == 1, "the CLI reports a failure")
    is_named = re.search(rf"\b{resource} failed", process.stdout + process.stderr)
    ctx.expect(is_named, f"the CLI names {resource}")


def expect_two_configuration_changes(ctx: ProductionContext) -> None:
    """Check that the agents have only created and removed the ban."""
    ctx.wait_for_constraint_removal()
    ctx.wait_until_idle()
    changes = ctx.pacemaker.search_logs("aborted by .*Configuration change")
    ctx.expect(len(changes) == len(("create", "delete")), f"two changes, but found {changes}")


def cancel(ctx: ProductionContext) -> None:
    """Cancel the pending request."""
    ctx.expect(ctx.call_api("cancel").get("outcome") == "canceled", "the request is canceled")


@contextlib.contextmanager
def set_property(ctx: ProductionContext, name: str, value: str) -> Iterator[None]:
    """Temporarily set a cluster property that is normally unset."""
    ctx.pacemaker.run(f"crm_attribute --name {name} --update {value}")
    yield
    ctx.pacemaker.run(f"crm_attribute --name {name} --delete")


@contextlib.contextmanager
def keep_pacemaker_busy(ctx: ProductionContext) -> Iterator[None]:
    """Add an unrelated resource whose start fails forever, so that Pacemaker is never idle."""
    for node in ctx.cluster.nodes:
        ctx.get_service(SlowService).break_start(node, "loop")
    with set_property(ctx, "start-failure-is-fatal", "false"):
        create = f"pcs resource create loop {SLOW_AGENT} delay=3"
        ctx.pacemaker.run(f"{create} meta migration-threshold=0")
        yield
        ctx.pacemaker.run("crm_resource --delete --resource loop --resource-type primitive")
