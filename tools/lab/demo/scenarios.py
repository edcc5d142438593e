"""The demo's scenarios. Each one injects a fault, checks the reaction, and repairs the fault."""

from __future__ import annotations

import contextlib
import itertools
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from tools.lab.cluster.protocol import ClusterError
from tools.lab.demo.lambda_outage import LambdaOutage
from tools.lab.demo.results import Result
from tools.lab.deployment import (
    CLUSTER_ID,
    Deployment,
    fail_over,
    get_status,
)
from tools.lab.mailbox import Email, Mailbox
from tools.lab.timeline import Event, Timeline

_WAIT_SECONDS = 45.0
_FIRST_START_SECONDS = 120.0
"""The first move of the IP waits for cold starts, which are slow on a busy machine."""
_HEARTBEAT_WAIT_SECONDS = 11.0
_OUTAGE_SECONDS = 6.0
# These figures are from docs/internals/benchmarks.md, and a test compares them.
AWSEIP_IN_PARTITION = (
    "By default, awseip would move the IP to {standby} and restart the service at the merge, "
    "which cost 7 s of downtime in our benchmark"
)
AWSEIP_IN_OUTAGE = (
    "By default, awseip would stop the service as soon as its monitor failed to call AWS, "
    "which cost 113 s of downtime in our benchmark of a two-minute outage"
)


class Demo:
    """A simulated cluster on which scenarios run one after another.

    Attributes:
        active: The node that had the IP when the scenario started.
        standby: The other node.
        result: The result of the current scenario.
        started_at: The `time.monotonic()` value from which durations are measured.
    """

    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.aws, self.world, self.cluster = deployment.aws, deployment.world, deployment.cluster
        self.timeline = Timeline(self.aws, self.world)
        self.active, self.standby = self.cluster.nodes
        self.result = Result("setup")
        self.started_at = time.monotonic()

    def run_scenario(self, name: str, label: str = "") -> Result:
        """Run one of `SCENARIOS`. `label` is printed before its title."""
        self.result = Result(name)
        try:
            self.wait_for_steady_state()
            self.timeline.start_section(label + SCENARIOS[name].title)
            SCENARIOS[name].run(self)
        except (ClusterError, OSError, subprocess.TimeoutExpired) as error:
            self.result.failures.append(str(error))
        for failure in self.result.failures:
            self.log(f"Failure: {failure}")
        self.timeline.flush()
        return self.result

    def announce_fault(self, text: str) -> None:
        """Log the fault that the caller injects next, and measure durations from now."""
        self.started_at = time.monotonic()
        self.timeline.add(Event(self.started_at, "fault", "", text))

    def log(self, text: str) -> None:
        """Add a message to the timeline."""
        self.timeline.add(Event(time.monotonic(), "note", "", text))

    def wait(
        self, condition: Callable[[], object], description: str, seconds: float = _WAIT_SECONDS
    ) -> None:
        """Wait for a condition.

        Raises:
            ClusterError: The wait timed out, which ends the scenario.
        """
        self.cluster.wait_until(lambda: bool(condition()), description, seconds)

    def expect(self, is_met: object, description: str) -> None:
        """Record a failure if an expectation is not met. The scenario continues."""
        if not is_met:
            self.result.failures.append(f"expected: {description}")

    def expect_eventually(
        self, condition: Callable[[], object], description: str, seconds: float = _WAIT_SECONDS
    ) -> None:
        """Wait for a condition, and record a failure after a timeout. The scenario continues."""
        try:
            self.wait(condition, description, seconds)
        except ClusterError as error:
            self.result.failures.append(str(error))

    def wait_for_steady_state(self) -> None:
        """Wait until one node serves and the arbiter is idle, and update `active` and `standby`."""
        self.wait(self._is_steady, "one node serves and the arbiter is idle", _FIRST_START_SECONDS)
        (self.active,) = self.deployment.running_on()
        (self.standby,) = set(self.cluster.nodes) - {self.active}

    def _is_steady(self) -> bool:
        return (
            self.deployment.running_on() == [self.world.holder()]
            and self._has_grant_for_each_move(0.0)
            # The AWS calls of a slow node registration must not count toward the next scenario.
            and not self.aws.functions.get("Arbitration").is_busy
            and self._has_current_reports()
            and self._is_status_healthy()
            and self._would_fail_over()
        )

    def _would_fail_over(self) -> bool:
        """Return False while a node that has just started reports that it cannot take over."""
        target = min(set(self.cluster.nodes) - {self.world.holder()})
        request = {"action": "failover", "cluster": CLUSTER_ID, "target": target, "dry_run": True}
        return (self.aws.invoke("Api", request).result or {}).get("outcome") == "would-move"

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

    def expect_one_move(self, *reasons: str) -> None:
        """Measure, and expect one move of the IP, to the standby node, for one of these reasons."""
        self.measure()
        count, rule = self.result.values["moves"], self.result.values["rule"]
        self.expect(count == 1, f"one move, not {count}")
        self.expect(rule in reasons, f"the reason {' or '.join(reasons)}, not {rule}")
        self.expect(self.world.holder() == self.standby, f"the IP moves to {self.standby}")

    @contextlib.contextmanager
    def expect_no_interruption(self) -> Iterator[None]:
        """Expect that the IP does not move and the service does not restart during the block."""
        running_since = self.cluster.running_since(self.active)
        yield
        self.measure()
        moves = self.aws.journal.moves(since=self.started_at)
        self.expect(not moves, f"no move, not {moves}")
        self.expect(
            self.cluster.running_since(self.active) == running_since,
            f"the service on {self.active} is not restarted",
        )

    def show_alert(self, mailbox: Mailbox, text: str) -> None:
        """Wait for an alert that contains a text, and add it to the timeline.

        The reconciler's schedule would add up to a minute, so this method also runs the reconciler.
        The problem's grace period still applies.
        """
        matches: list[Email] = []

        def has_arrived() -> bool:
            time.sleep(1.0)
            self.aws.invoke("Reconciler", {})
            matches.extend(email for email in mailbox.receive() if text in email.text)
            return bool(matches)

        self.expect_eventually(has_arrived, f"an alert contains '{text}'")
        for email in matches[:1]:
            self.log(
                "The grace period has ended. The demo runs the arbiter's check, which is due once "
                f"a minute, and gets this alert:\n{email.format_quotation()}"
            )

    def count_aws_calls(self) -> Counter[str]:
        """Count the arbiter's AWS calls since the fault, by operation."""
        calls = self.aws.journal.calls(since=self.started_at, principal="Arbitration")
        return Counter(call.operation for call in calls)

    def count_history_entries(self) -> int:
        """Count the history entries of the term that `measure` has recorded."""
        response = self.aws.invoke("Api", {"action": "history", "cluster": CLUSTER_ID}).result or {}
        terms = [entry["term"] for entry in response.get("entries", [])]
        return terms.count(self.result.values.get("term"))

    def measure(self) -> None:
        """Record when each stage of a failover occurred, in seconds after the fault."""
        since = self.started_at
        self.expect_eventually(
            lambda: self._has_grant_for_each_move(since), "each move has a logged grant", 10
        )
        # The time of a grant is that of its log message, which can be written after the move.
        for kind in ("suspicion", "claim", "grant"):
            if events := self.timeline.since(since, kind):
                self._record(**{f"{kind}_seconds": events[0].at - since})
        moves, grants = self.aws.journal.moves(since=since), self.timeline.since(since, "grant")
        resource_started_at = self.cluster.running_since(self.standby)
        self._record(
            address_seconds=moves[-1].at - since if moves else None,
            started_seconds=resource_started_at - since if resource_started_at else None,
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

    def _record(self, **values: float | str | None) -> None:
        for name, value in values.items():
            self.result.values[name] = round(value, 4) if isinstance(value, float) else value


def _stop_active_node(demo: Demo) -> None:
    def stop() -> None:
        try:
            demo.cluster.stop(demo.active)
        except ClusterError as error:
            demo.result.failures.append(str(error))

    demo.announce_fault(f"Pacemaker and Corosync are stopped on {demo.active}")
    # The stop returns only after the start on the other node.
    thread = threading.Thread(target=stop, daemon=True)
    thread.start()
    demo.expect_takeover()
    thread.join()
    # Both nodes report the move, and the reason depends on which report arrives first.
    demo.expect_one_move("resource-stopped", "witness")
    demo.expect(demo.result.values["unassigned_seconds"] == 0, "the IP is never disassociated")
    calls = demo.count_aws_calls()
    demo.expect(calls["AssociateAddress"] == 1, f"one EC2 call, not {calls}")
    demo.expect_eventually(
        lambda: demo.count_history_entries() == 1, "the move has one history entry", 10
    )
    demo.log(f"{demo.active} is started again and becomes the standby node")
    demo.cluster.start(demo.active)
    demo.expect_recovery(demo.standby)


def _power_off_active_node(demo: Demo) -> None:
    demo.announce_fault(f"{demo.active} loses power")
    demo.cluster.power_off(demo.active)
    demo.expect_takeover()
    demo.expect_one_move("active-node-silent")
    demo.log(f"{demo.active} is powered on again and becomes the standby node")
    demo.cluster.power_on(demo.active)
    demo.expect_recovery(demo.standby)


def _partition(demo: Demo) -> None:
    mailbox = Mailbox(demo.aws)
    with demo.expect_no_interruption():
        demo.announce_fault(f"The network between {demo.active} and {demo.standby} fails")
        demo.cluster.partition(demo.standby)
        demo.wait(
            lambda: demo.timeline.since(demo.started_at, "claim", demo.standby),
            f"{demo.standby} claims the IP",
        )
        demo.log(f"{demo.standby} assumes that {demo.active} is down, and starts the service too")
        demo.wait(
            lambda: any(
                event.rule == "split-brain" for event in demo.timeline.since(demo.started_at)
            ),
            "the arbiter detects the split-brain",
        )
        demo.log(f"The arbiter keeps the IP on {demo.active}, which is still serving")
        demo.log(AWSEIP_IN_PARTITION.format(standby=demo.standby))
        demo.show_alert(mailbox, "split-brain")
        demo.expect(len(demo.deployment.running_on()) == len(demo.cluster.nodes), "both nodes run")
        demo.log("The network is repaired")
        demo.cluster.heal()
        demo.expect_recovery(demo.active)
    demo.log(f"Pacemaker has stopped the second copy of the service, on {demo.standby}")


def _block_aws_on_all_nodes(demo: Demo) -> None:
    with demo.expect_no_interruption():
        demo.announce_fault("Both nodes lose their connection to AWS")
        for node in demo.cluster.nodes:
            demo.cluster.block_aws(node, "refuse")
        demo.log(AWSEIP_IN_OUTAGE)
        time.sleep(_OUTAGE_SECONDS)
        demo.expect(demo.deployment.running_on() == [demo.active], f"{demo.active} keeps serving")
        for node in demo.cluster.nodes:
            demo.cluster.restore_aws(node)
        restored_at = time.monotonic()
        demo.log("AWS is reachable again")

        def have_all_reported() -> bool:
            max_age_ms = (time.monotonic() - restored_at) * 1000
            ages = [node["report_age_ms"] for node in get_status(demo.aws)["nodes"]]
            return all(age is not None and age < max_age_ms for age in ages)

        demo.expect_eventually(have_all_reported, "every node reports", _HEARTBEAT_WAIT_SECONDS)


def _power_off_while_arbiter_is_down(demo: Demo) -> None:
    demo.announce_fault(f"Lambda fails, and {demo.active} loses power")
    outage = LambdaOutage(demo.aws)
    outage.begin()
    try:
        demo.cluster.power_off(demo.active)
        demo.expect_takeover()
        movers = [move.principal for move in demo.aws.journal.moves(since=demo.started_at)]
        principal = demo.world.nodes[demo.standby].principal
        demo.expect(movers == [principal], f"one move by {demo.standby}, not by {movers}")
        demo.log(f"The arbiter did not respond, so {demo.standby} has moved the IP itself")
        time.sleep(_OUTAGE_SECONDS)
    finally:
        outage.end()
    demo.log("Lambda works again")
    demo.expect_one_move("fallback")
    demo.log(f"The arbiter has recorded that move. {demo.active} is powered on again")
    demo.cluster.power_on(demo.active)
    demo.expect_recovery(demo.standby)


def _request_failover(demo: Demo) -> None:
    demo.announce_fault(f"An operator requests a failover to {demo.standby}")
    error = fail_over(demo.aws, demo.standby)
    demo.expect(not error, f"the request succeeds, not: {error}")
    demo.expect_takeover()
    demo.expect_one_move("failover-request")
    demo.expect_recovery(demo.standby)
    demo.expect_eventually(
        lambda: not demo.cluster.node(demo.active).status.moves, "the request's ban is removed"
    )


@dataclass(frozen=True)
class Scenario:
    """A scenario's heading in the output, and the function that runs it."""

    title: str
    run: Callable[[Demo], None]


SCENARIOS: Mapping[str, Scenario] = {
    "planned-stop": Scenario("Planned stop of the active node", _stop_active_node),
    "power-loss": Scenario("Power loss on the active node", _power_off_active_node),
    "split-brain": Scenario("Network partition (split-brain)", _partition),
    "aws-outage": Scenario("Outage of the AWS APIs", _block_aws_on_all_nodes),
    "arbiter-outage": Scenario(
        "Power loss while the arbiter is down", _power_off_while_arbiter_is_down
    ),
    "forced-failover": Scenario("Failover requested by an operator", _request_failover),
}
