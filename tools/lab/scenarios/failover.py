"""The basic failover scenarios. The demo runs some of them on a simulated cluster."""

from __future__ import annotations

import contextlib
import itertools
import time
from collections import Counter
from collections.abc import Iterator

from tools.lab.deployment import (
    ARBITRATION_FUNCTIONS,
    START_TIMEOUT_SECONDS,
    Deployment,
    fail_over,
    get_status,
)
from tools.lab.environment import real_deployment
from tools.lab.mailbox import Mailbox
from tools.lab.scenarios.context import Context
from tools.lab.scenarios.runner import Options, Scenario, Suite

_FIRST_START_SECONDS = 120.0
"""The first start of the resource waits for cold starts, which are slow on a busy machine."""
_HEARTBEAT_WAIT_SECONDS = 11.0
_ACTIVE_NODE_OFFLINE_SECONDS = 25.0
_OCF_NOT_RUNNING = 7


class FailoverContext(Context):
    """A real or simulated cluster. `outage_seconds` is the length of the `aws-outage` scenario."""

    timeout_seconds = 45.0

    def __init__(self, deployment: Deployment, *, outage_seconds: float = 60.0) -> None:
        super().__init__(deployment)
        self.outage_seconds = outage_seconds

    def wait_for_steady_state(self) -> str:
        """Wait until one node serves and the arbiter is idle, and return that node."""
        # In some layouts, a node that lost the IP must first get a new public IP from EC2.
        self.wait(
            lambda: not self.world.auto_ips.offline_nodes(),
            "every node can reach AWS",
            self.world.auto_ips.max_offline_seconds + 15,
        )
        self.wait(self._is_steady, "one node serves and the arbiter is idle", _FIRST_START_SECONDS)
        (active,) = self.deployment.running_on()
        return active

    def _is_steady(self) -> bool:
        return (
            self.deployment.running_on() == [self.world.holder()]
            and self._has_grant_for_each_move(0.0)
            # The AWS calls of a slow node registration must not count toward the next scenario.
            and not any(self.aws.functions.get(name).is_busy for name in ARBITRATION_FUNCTIONS)
            and self._has_current_reports()
            and self._is_status_healthy()
        )

    def _has_current_reports(self) -> bool:
        """Return False while the arbiter still has a node's report from before its power loss."""
        nodes = get_status(self.aws)["nodes"]
        started_on = [n["node"] for n in nodes if "started" in n.get("resources", {}).values()]
        return started_on == [self.world.holder()]

    def _has_grant_for_each_move(self, since: float) -> bool:
        """Return True once the timeline has the grants, whose logs can arrive after the moves."""
        # The timeline may have missed the grant of a move from before its creation.
        moves = self.aws.journal.moves(since=max(since, self.timeline.created_at))
        # A call that was retried after a slow response changes nothing and has no separate grant.
        changes = [move for move in moves if move.to_instance not in ("", move.from_instance)]
        return len(self.timeline.since(since, "grant")) >= len(changes)

    def _is_status_healthy(self) -> bool:
        # A restarted node is a member before Pacemaker is ready. Until Pacemaker is online, the
        # arbiter refuses a failover to that node.
        status = get_status(self.aws)
        nodes = status["nodes"]
        return (
            len(nodes) == len(self.cluster.nodes)
            and all(node.get("pacemaker") == "online" and not node["suspects"] for node in nodes)
            and not any(address["split_brain"] for address in status["addresses"])
        )

    def has_failed_start(self, node: str) -> bool:
        """Return True if the node sees a failed operation and does not run the resource."""
        view = self.cluster.view(node)
        resource = view.resource("eip") if view and view.failures else None
        return resource is not None and node not in resource.running_on

    def expect_takeover(self) -> None:
        """Expect that the standby node becomes the only node that serves."""
        node = self.standby
        self.expect_eventually(
            lambda: self.deployment.running_on() == [node] and self.world.holder() == node,
            f"only {node} runs the resource, and it has the IP",
        )
        self.expect_eventually(
            lambda: self.timeline.is_client_served_by(node), f"{node} responds to clients"
        )

    def expect_recovery(self, active: str) -> None:
        """Expect that the cluster becomes healthy again, with the given active node."""
        nodes = tuple(sorted(self.cluster.nodes))
        self.expect_eventually(
            lambda: all(
                view and view.online == nodes and view.started_on("eip") == (active,)
                for view in map(self.cluster.view, nodes)
            ),
            f"all nodes are online and {active} runs the resource",
        )
        self.expect_eventually(self._is_status_healthy, "the arbiter reports a healthy cluster")
        self.expect(self.world.holder() == active, f"{active} has the IP")
        self.links_up_at = time.monotonic()

    def expect_failures_cleared(self, node: str, seconds: float) -> None:
        """Expect that no recorded failure bans the resource from the node any longer."""

        def is_cleared() -> bool:
            view = self.cluster.view(node)
            return view is not None and all(failure.node != node for failure in view.failures)

        self.expect_eventually(is_cleared, f"{node} can take over again", seconds)

    def expect_one_move(self, *rules: str) -> None:
        """Measure, and expect that one of the rules moved the IP once, to the standby node."""
        self.measure()
        count, rule = self.result.values["moves"], self.result.values["rule"]
        self.expect(count == 1, f"one move, not {count}")
        self.expect(rule in rules, f"rule {' or '.join(rules)}, not {rule}")
        self.expect(self.world.holder() == self.standby, f"the IP moves to {self.standby}")

    @contextlib.contextmanager
    def expect_no_interruption(self) -> Iterator[None]:
        """Expect that the IP does not move and the service does not restart during the block."""
        running_since = self.deployment.running_since(self.active)
        yield
        self.measure()
        moves = self.aws.journal.moves(since=self.started_at)
        self.expect(not moves, f"no move, not {moves}")
        self.expect(
            self.deployment.running_since(self.active) == running_since,
            f"the service on {self.active} is not restarted",
        )

    def count_aws_calls(self) -> Counter[str]:
        """Count the arbiter's AWS calls since the fault, by operation."""
        calls = self.aws.journal.calls(since=self.started_at, principal="Arbitration*")
        return Counter(call.operation for call in calls)

    def measure(self) -> None:
        """Record when each stage of a failover occurred, in seconds after the fault."""
        since = self.started_at
        self.expect_eventually(
            lambda: self._has_grant_for_each_move(since), "each move has a logged grant", 10
        )
        # The time of a grant is that of its log message, which can be written after the move.
        for kind in ("suspicion", "claim", "grant"):
            if events := self.timeline.since(since, kind):
                self.record(**{f"{kind}_seconds": events[0].at - since})
        moves, grants = self.aws.journal.moves(since=since), self.timeline.since(since, "grant")
        resource_started_at = self.deployment.running_since(self.standby)
        fault_unix_time = time.time() - self.elapsed_seconds
        self.record(
            address_seconds=moves[-1].at - since if moves else None,
            started_seconds=resource_started_at - fault_unix_time if resource_started_at else None,
            unassigned_seconds=sum(
                after.at - before.at
                for before, after in itertools.pairwise(moves)
                if not before.to_instance
            ),
            downtime_seconds=self.timeline.measure_client_downtime(since),
            moves=sum(bool(move.to_instance) for move in moves),
            rule=grants[-1].rule if grants else None,
            term=grants[-1].term if grants else None,
            aws_calls=self.count_aws_calls().total(),
            total_cold_starts=self.timeline.cold_starts,
        )


def _wait_for_gap_in_reports(ctx: FailoverContext) -> int:
    """Wait until no report has arrived for a second, and return the number of reports so far."""
    count = -1
    while count != ctx.timeline.report_count:
        count = ctx.timeline.report_count
        time.sleep(1.0)
    return count


def _count_heartbeat_calls(ctx: FailoverContext) -> None:
    mailbox = Mailbox(ctx.aws)
    # Start and end between reports, so that a report and its AWS calls are counted together.
    reports_before = _wait_for_gap_in_reports(ctx)
    ctx.started_at = time.monotonic()
    time.sleep(_HEARTBEAT_WAIT_SECONDS)
    reports = _wait_for_gap_in_reports(ctx) - reports_before
    calls = ctx.count_aws_calls()
    ctx.measure()
    ctx.log(f"The arbiter made {calls.total()} AWS calls for {reports} heartbeats")
    ctx.expect(reports >= len(ctx.cluster.nodes), "every node sends a heartbeat")
    outages = [email.text for email in mailbox.receive() if "DOWN" in email.subject]
    ctx.expect(not outages, f"no outage alert, not {outages}")
    # test_cost.py checks for exactly one write per heartbeat. On a busy machine, an agent resends
    # a slow report via the other transport, and a new Lambda environment reads the state first.
    ctx.expect(
        set(calls) <= {"UpdateItem", "GetItem"} and calls.total() <= 2 * reports,
        f"about one DynamoDB call for each of {reports} heartbeats, not {calls}",
    )


def _stop_active_node(ctx: FailoverContext) -> None:
    with ctx.stop_active_node():
        ctx.expect_takeover()
    ctx.expect_one_move("R061")
    ctx.expect(ctx.result.values["unassigned_seconds"] == 0, "the IP is never disassociated")
    calls = ctx.count_aws_calls()
    ctx.expect(
        calls["AssociateAddress"] == calls["PutItem"] == 1,
        f"one EC2 call and one history entry, not {calls}",
    )
    ctx.log(f"{ctx.active} is started again and becomes the standby node")
    ctx.cluster.start(ctx.active)
    ctx.expect_recovery(ctx.standby)


def _power_off_active_node(ctx: FailoverContext) -> None:
    ctx.power_off_active_node()
    ctx.expect_takeover()
    ctx.expect_one_move("R070")
    ctx.log(f"{ctx.active} is powered on again and becomes the standby node")
    ctx.restore_aws()
    ctx.cluster.power_on(ctx.active)
    ctx.expect_recovery(ctx.standby)


@contextlib.contextmanager
def _partition(ctx: FailoverContext) -> Iterator[None]:
    """Partition the cluster, enter the block when the standby node claims the IP, then repair."""
    with ctx.expect_no_interruption():
        ctx.announce_fault(f"The network between {ctx.active} and {ctx.standby} fails")
        ctx.cluster.partition(ctx.standby)
        ctx.expect_eventually(
            lambda: ctx.timeline.since(ctx.started_at, "claim", ctx.standby),
            f"{ctx.standby} claims the IP",
            20,
        )
        ctx.log(f"{ctx.standby} assumes that {ctx.active} is down and asks the arbiter for the IP")
        yield
        ctx.log("The network is repaired")
        ctx.cluster.heal()
        ctx.expect_recovery(ctx.active)


def _partition_until_refused(ctx: FailoverContext) -> None:
    with _partition(ctx):
        ctx.wait(
            lambda: ctx.has_failed_start(ctx.standby),
            f"the start on {ctx.standby} is refused",
            START_TIMEOUT_SECONDS + 10,
        )
        ctx.log(f"The arbiter refuses, because {ctx.active} is still serving")
        ctx.expect(ctx.deployment.running_on() == [ctx.active], f"only {ctx.active} serves")
    rules = {event.rule for event in ctx.timeline.since(ctx.started_at)}
    ctx.expect("R072" in rules, "rule R072 refuses the claim")
    ctx.expect_failures_cleared(ctx.standby, 20)


def _partition_briefly(ctx: FailoverContext) -> None:
    with _partition(ctx):
        time.sleep(3)
    ctx.expect_failures_cleared(ctx.standby, 30)


def _block_aws_on_all_nodes(ctx: FailoverContext) -> None:
    with ctx.expect_no_interruption():
        ctx.announce_fault("Both nodes lose their connection to AWS")
        ctx.block_aws("refuse")
        time.sleep(ctx.outage_seconds)
        ctx.expect(ctx.deployment.running_on() == [ctx.active], f"{ctx.active} keeps serving")
        ctx.restore_aws()
        restored_at = time.monotonic()
        ctx.log("AWS is reachable again")

        def have_all_reported() -> bool:
            max_age_ms = (time.monotonic() - restored_at) * 1000
            ages = [node["report_age_ms"] for node in get_status(ctx.aws)["nodes"]]
            return all(age is not None and age < max_age_ms for age in ages)

        ctx.expect_eventually(have_all_reported, "every node reports", _HEARTBEAT_WAIT_SECONDS)


def _request_failover(ctx: FailoverContext) -> None:
    ctx.announce_fault(f"An operator requests a failover to {ctx.standby}")
    error = fail_over(ctx.aws, ctx.standby)
    ctx.expect(not error, f"the request succeeds, not: {error}")
    ctx.expect_takeover()
    ctx.expect_one_move("R020")
    ctx.expect_recovery(ctx.standby)
    ctx.expect_failures_cleared(ctx.active, 20)


def _kill_corosync(ctx: FailoverContext) -> None:
    ctx.announce_fault(f"Corosync is killed on {ctx.active}, where the service keeps running")
    ctx.cluster.kill_corosync(ctx.active)
    ctx.expect_eventually(
        lambda: ctx.world.holder() == ctx.standby and ctx.standby in ctx.deployment.running_on(),
        f"{ctx.standby} runs the resource and has the IP",
        30,
    )
    # Without Corosync, crm_mon either prints "not connected", which the agent reports (R061), or
    # hangs, in which case the node stops reporting (R070).
    ctx.expect_one_move("R061", "R070")
    ctx.expect_eventually(
        lambda: ctx.deployment.run_monitor(ctx.active) == _OCF_NOT_RUNNING,
        f"{ctx.active} detects that it lost the IP",
        30,
    )
    ctx.log(f"Pacemaker and Corosync are restarted on {ctx.active}")
    ctx.cluster.restart_cluster_stack(ctx.active)
    ctx.expect_recovery(ctx.standby)
    ctx.measure()
    ctx.expect(ctx.result.values["moves"] == 1, "the restart causes no further move")


def _block_aws_then_power_off(ctx: FailoverContext) -> None:
    with ctx.expect_no_interruption():
        ctx.announce_fault(f"{ctx.active} loses its connection to AWS")
        ctx.cluster.block_aws(ctx.active, "blackhole")
        time.sleep(_ACTIVE_NODE_OFFLINE_SECONDS)
    _power_off_active_node(ctx)


@contextlib.contextmanager
def _start_cluster(_variant: str, options: Options) -> Iterator[FailoverContext]:
    with real_deployment(token_ms=options.token_ms, layout=options.build_layout()) as deployment:
        context = FailoverContext(deployment)
        with context.timeline.run_client(deployment.probe_client):
            yield context


SUITE = Suite(
    variants=["eip-arbiter"],
    start_cluster=_start_cluster,
    scenarios=[
        Scenario("planned-stop", "Planned stop of the active node", _stop_active_node),
        Scenario("steady-state", "Heartbeats in a healthy cluster", _count_heartbeat_calls),
        Scenario(
            "power-loss",
            "Power loss on the active node",
            _power_off_active_node,
            needs_settled_links=True,
        ),
        Scenario(
            "split-brain",
            "Network partition (split-brain)",
            _partition_until_refused,
            needs_settled_links=True,
        ),
        Scenario("aws-outage", "Outage of the AWS APIs", _block_aws_on_all_nodes),
        Scenario("forced-failover", "Failover requested by an operator", _request_failover),
        Scenario(
            "short-partition",
            "Partition that ends while a start is waiting",
            _partition_briefly,
            needs_settled_links=True,
        ),
        Scenario("corosync-crash", "Corosync crash on the active node", _kill_corosync),
        Scenario(
            "offline-power-loss",
            "Power loss on an active node that cannot reach AWS",
            _block_aws_then_power_off,
        ),
    ],
)
