"""Recalls of the quorum device's vote during a partition.

Each scenario gives the vote to the active node. It then checks that the vote moves only if it
should, that no service runs on both nodes, and that the end of the partition disturbs nothing.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator
from functools import partial
from typing import Any

from tools.lab.deployment import CLUSTER_ID, get_status
from tools.lab.quorum_device import CLONE, DB, HOLD_STOP_FILE, STANDALONE_DB
from tools.lab.scenarios import quorum
from tools.lab.scenarios.quorum import QuorumContext
from tools.lab.scenarios.runner import Scenario, Suite

_APP = "app"
_SLOW_STOP_SECONDS = 35.0
"""Longer than a lease, a vote's expiry time and the idle timeout of a failover request."""
_NO_RECALL_SECONDS = 20.0
"""Longer than the time that the first voter has to start its services."""


@contextlib.contextmanager
def _partitioned(ctx: QuorumContext) -> Iterator[None]:
    """Run the caller's steps in a partition that the active node has won, and then repair it."""
    quorum.start_partition(ctx)
    ctx.start_phase("recall")
    yield
    for service in (DB, STANDALONE_DB, CLONE):
        ctx.check_time_on_both_nodes(service, freeze=0, stop=0)
    if ctx.world.holder() == ctx.standby:
        ctx.active, ctx.standby = ctx.standby, ctx.active
    quorum.repair_partition(ctx)
    constraints = _run(ctx, "cibadmin --query --scope constraints")
    has_move = 'id="cli-' in constraints or 'id="eip-arbiter-move-' in constraints
    ctx.expect(not has_move, "no constraint of a move remains")


@contextlib.contextmanager
def _hold_stops() -> Iterator[None]:
    """Keep the stops of the fake services from finishing."""
    HOLD_STOP_FILE.touch()
    try:
        yield
    finally:
        HOLD_STOP_FILE.unlink()


def _run(ctx: QuorumContext, command: str) -> str:
    """Run a command on the active node, whose name replaces `{node}`, and return the output."""
    return ctx.cluster.run(ctx.active, command.format(node=ctx.active).split()).stdout


def _call_api(ctx: QuorumContext, action: str, **fields: object) -> dict[str, Any]:
    return ctx.aws.invoke("Api", {"action": action, "cluster": CLUSTER_ID, **fields}).result or {}


def _force_failover(ctx: QuorumContext, expected_outcome: str) -> None:
    """Request a forced failover to the standby node. A second call in a phase only queries it."""
    fields = {"target": ctx.standby, "request_id": f"lab-{ctx.started_at:.0f}", "wait_seconds": 0}
    response = _call_api(ctx, "failover", force=True, **fields)
    ctx.expect(response.get("outcome") == expected_outcome, f"{expected_outcome}, not {response}")


def _wait_for_forced_failover(ctx: QuorumContext) -> None:
    ctx.wait_for_takeover()
    ctx.wait(lambda: not get_status(ctx.aws)["addresses"][0]["request"], "the request ends")
    _force_failover(ctx, "moved")


def _break_winner(ctx: QuorumContext, fault: str, repair: str) -> None:
    with _partitioned(ctx):
        _run(ctx, fault)
        ctx.wait_for_takeover()
        ctx.wait_for_winner(ctx.standby)
        _run(ctx, repair)


def _ban_winner(ctx: QuorumContext) -> None:
    command = "crm_resource --resource eip --node {node}"
    _break_winner(ctx, f"{command} --ban", f"{command} --clear")


def _put_winner_in_standby_mode(ctx: QuorumContext) -> None:
    command = "crm_attribute --name standby --node {node}"
    _break_winner(ctx, f"{command} --update on", f"{command} --delete")


def _fail_service(ctx: QuorumContext, service: str = DB) -> None:
    command = f"crm_resource --resource {service} --node {{node}}"
    _break_winner(ctx, f"{command} --fail", f"{command} --cleanup")


def _fail_service_behind_ip(ctx: QuorumContext, *, is_grouped: bool) -> None:
    """Fail a service that depends on the IP, so that Pacemaker leaves the IP running."""
    pcs = partial(ctx.cluster.pcs, ctx.active)
    pcs("resource", "create", _APP, "ocf:lab:service", "meta", "multiple-active=stop_unexpected")
    if is_grouped:
        pcs("resource", "group", "add", "service", "eip", _APP)
    else:
        pcs("constraint", "colocation", "add", _APP, "with", "eip")
    ctx.start_phase("setup")
    ctx.prepare()
    _fail_service(ctx, _APP)
    ctx.expect(ctx.running_on(_APP) == {ctx.active}, "the service runs on the new active node")
    if is_grouped:
        pcs("resource", "ungroup", "service")
    pcs("resource", "delete", _APP)


def _force_to_refused_node(ctx: QuorumContext, stop_seconds: float = 0.0) -> None:
    with _partitioned(ctx):
        refusal = _call_api(ctx, "failover", target=ctx.standby)
        ctx.expect(refusal.get("reason_code") == "force_required", f"force is required: {refusal}")
        status = get_status(ctx.aws)["message"]
        ctx.expect("device's vote" in status, f"the status explains the refused node: {status}")
        with _hold_stops():
            _force_failover(ctx, "accepted")
            time.sleep(stop_seconds)
        _wait_for_forced_failover(ctx)
        ctx.wait_for_winner(ctx.standby)


def _cancel_recall(ctx: QuorumContext) -> None:
    with _partitioned(ctx):
        with _hold_stops():
            _force_failover(ctx, "accepted")
            ctx.wait(lambda: not ctx.deployment.running_on(), "the IP resource stops")
            time.sleep(_NO_RECALL_SECONDS)  # The voter repeats its forecast during the recall.
            _call_api(ctx, "cancel")
            ctx.wait_for_log(ctx.active, "arbiter_response=lent")
        ctx.wait_for_winner(ctx.active)
        starts = [node for _, node in ctx.read_history(CLONE).starts]
        ctx.expect(ctx.standby not in starts, "the refused node starts nothing")


def _disable_service(ctx: QuorumContext) -> None:
    command = f"crm_resource --resource {DB} --meta"
    with _partitioned(ctx):
        _run(ctx, f"{command} --set-parameter target-role --parameter-value Stopped")
        ctx.wait(lambda: not ctx.running_on(DB), "the database stops")
        time.sleep(_NO_RECALL_SECONDS)
        _run(ctx, f"{command} --delete-parameter target-role")
        ctx.wait_for_winner(ctx.active)
        ctx.check_limit("healthy_stops", len(ctx.read_history(CLONE).stops), freeze=0, stop=0)


def _force_from_unreachable_survivor(ctx: QuorumContext) -> None:
    """Check that a forced request waits for the lease of a voter that cannot be recalled."""
    standby_id = ctx.world.nodes[ctx.standby].instance_id
    ctx.start_phase("standby power loss")
    ctx.cluster.power_off(ctx.standby)
    ctx.aws.set_instance_state(standby_id, "stopped")
    ctx.wait_for_winner(ctx.active)
    ctx.cluster.partition(ctx.active)
    ctx.aws.set_instance_state(standby_id, "running")
    ctx.cluster.power_on(ctx.standby)
    dry_run = partial(_call_api, ctx, "failover", target=ctx.standby, force=True, dry_run=True)
    ctx.cluster.wait_online(ctx.standby)
    ctx.wait(lambda: dry_run().get("outcome") == "would-move", "the standby node reports")

    ctx.start_phase("isolation")
    ctx.cluster.block_aws(ctx.active, "blackhole")
    _force_failover(ctx, "accepted")
    ctx.wait_for_log(ctx.standby, "arbiter_response=lent")
    ctx.expect(not ctx.is_quorate(ctx.active), "the survivor loses quorum before the vote moves")
    _wait_for_forced_failover(ctx)
    ctx.check_time_on_both_nodes(DB, stop=0)


SUITE = Suite(
    variants=["freeze", "stop"],
    start_cluster=quorum.SUITE.start_cluster,
    scenarios=[
        Scenario("ban", "A constraint bans the voter", _ban_winner),
        Scenario("standby", "The voter enters standby mode", _put_winner_in_standby_mode),
        Scenario("failure", "A service that the IP needs fails", _fail_service),
        Scenario(
            "group-failure",
            "A service after the IP in its group fails",
            partial(_fail_service_behind_ip, is_grouped=True),
        ),
        Scenario(
            "colocated-failure",
            "A service that follows the IP fails",
            partial(_fail_service_behind_ip, is_grouped=False),
        ),
        Scenario("force", "Forced failover to the refused node", _force_to_refused_node),
        Scenario(
            "slow-stop",
            "Forced failover from a voter that stops slowly",
            partial(_force_to_refused_node, stop_seconds=_SLOW_STOP_SECONDS),
        ),
        Scenario("cancel", "A forced failover is canceled during the stop", _cancel_recall),
        Scenario("disabled", "An operator disables the service", _disable_service),
        Scenario(
            "unreachable",
            "Forced failover from an unreachable lone survivor",
            _force_from_unreachable_survivor,
        ),
    ],
)
