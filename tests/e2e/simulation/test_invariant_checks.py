"""Every invariant check rejects a faulty example.

Each example starts with a healthy cluster, and then passes the observer an event that correct code
would never produce. The examples use the same hooks as the model, so that a check that is no longer
called fails its test too. One example may violate several invariants.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_contract.report import NodeReport, ResourceState

from tests import ROOT
from tests.simulation.faults.schedules import Fault
from tests.simulation.invariants import operators, queries
from tests.simulation.model.ec2 import AssociationChange
from tests.simulation.model.lambda_runtime import Invocation
from tests.simulation.model.node import Node
from tests.simulation.model.routes import RouteChange
from tests.simulation.product import Address, ClusterState, Committed, Phase
from tests.simulation.scripted_run import ScriptedRun
from tests.simulation.setups import Overlay
from tests.simulation.shrink import get_violated_checks
from tests.simulation.summary import list_checks


class FaultyRun(ScriptedRun):
    """A healthy two-node cluster, with methods that report made-up events to the observer."""

    def __init__(self, **options: Any) -> None:
        super().__init__(1, **options)
        self.observer, self.region = self.world.observer, self.world.region
        self.other = self.others[0]

    @property
    def state(self) -> ClusterState:
        state = self.region.store.read("c1")
        assert state
        return state

    @property
    def address(self) -> Address:
        return queries.get_address(self.observer, "c1", "eip")

    def skip(self, seconds: float) -> None:
        """Advance the clock without letting the nodes or the arbiter run."""
        self.world.loop.now += seconds

    def commit(self, **changes: Any) -> None:
        self.observer.on_commit(self.state, replace(self.address, **changes), self.state)

    def grant(self, rule: str = "R070", node: Node | None = None) -> None:
        """Commit a grant, by default to the standby node."""
        holder, now_ms = (node or self.other).instance_id, self.region.clock_ms()
        self.commit(holder=holder, term=self.term + 1, rule=rule, changed_at_ms=now_ms)

    def overwrite_address(self, resource: str = "eip", **changes: Any) -> None:
        """Change the stored state without notifying the observer."""
        addresses = {**self.state.addresses, resource: replace(self.address, **changes)}
        self.region.store._clusters["c1"] = replace(self.state, addresses=addresses)  # noqa: SLF001

    def build_change(self, node: Node | None, term: int) -> AssociationChange:
        """Return an EC2 change that moves the IP to a node, or disassociates it."""
        allocation_id, now = self.address.allocation_id, self.observer.now
        before = self.ec2.locate(allocation_id)
        assert before
        after = replace(before, interface_id=node.interface_id) if node else None
        return AssociationChange(now, allocation_id, before, after, term, now)

    def build_claim(self, resource: str = "eip", for_ms: int = 0) -> NodeReport:
        """Return a report in which the standby node is starting the resource."""
        report = self.observer.last_reports[self.other.instance_id].report
        resources = {resource: ResourceState("starting", for_ms)}
        return replace(
            report, resources=resources, pending_claims=(resource,), next_report_within_ms=250
        )

    def receive(self, report: NodeReport) -> None:
        self.observer.on_report_sent(self.other, report)
        self.observer.on_report_received(report, self.region.clock_ms(), Committed(self.state))

    def end_action(self, node: Node, action: str, exit_code: int) -> None:
        self.observer.on_action_finished(node, "eip", action, exit_code, marked=True)

    def finish(self, after_seconds: float = 0.0) -> None:
        """Run the recovery phase and the final checks."""
        self.world.setup = replace(
            self.world.setup, faults_end_at=self.observer.now + after_seconds
        )
        self.observer.run()


Example = Callable[[FaultyRun], None]
EXAMPLES: dict[Example, tuple[set[str], dict[str, Any]]] = {}
"""For each example, the checks that must reject it and the options of its run."""


def violates(*checks: str, **options: Any) -> Callable[[Example], Example]:
    """Add the decorated function to `EXAMPLES`."""

    def register(example: Example) -> Example:
        EXAMPLES[example] = (set(checks), options)
        return example

    return register


# Grants.


@violates("terms_increase")
def reuse_term(run: FaultyRun) -> None:
    run.commit(holder=run.other.instance_id)


@violates("ip_always_has_holder")
def remove_holder(run: FaultyRun) -> None:
    run.commit(holder=None)


@violates("reporting_holder_keeps_ip", "holder_timed_out_before_claim", "healthy_holder_keeps_ip")
def fail_over_from_reporting_holder(run: FaultyRun) -> None:
    run.advance_until(
        lambda: run.observer.now - run.observer.last_reports[run.active.instance_id].at < 1
    )
    run.receive(run.build_claim())
    run.grant()


@violates("reconnecting_holder_keeps_ip")
def fail_over_from_holder_that_is_reconnecting(run: FaultyRun) -> None:
    run.set_standby_mode()
    run.advance_until_granted()
    run.other.reconnects_at = run.observer.now + 20
    run.advance_until(lambda: run.address.phase is Phase.SETTLED)
    run.grant(node=run.active)


@violates("holder_really_released")
def treat_running_resource_as_released(run: FaultyRun) -> None:
    run.grant("R061")


@violates("holder_really_partitioned")
def treat_connected_holder_as_partitioned(run: FaultyRun) -> None:
    run.grant("R071")


@violates("repaired_ip_had_drifted")
def repair_ip_that_is_in_place(run: FaultyRun) -> None:
    run.skip(300)  # The allowance for redundant repairs also covers the start of a run.
    run.grant("R080", run.active)


@violates("grant_has_fresh_claim", "claim_was_sent_recently")
def grant_on_expired_claim(run: FaultyRun) -> None:
    run.receive(run.build_claim())
    run.skip(40)
    run.grant()


@violates("claim_follows_last_grant")
def grant_on_report_from_before_last_grant(run: FaultyRun) -> None:
    run.grant("R080", run.active)
    run.grant()


@violates("grant_uses_newest_report")
def grant_on_superseded_claim(run: FaultyRun) -> None:
    run.receive(replace(run.build_claim(), seq=1))
    run.grant()


@violates("no_grant_to_untagged_node")
def grant_to_untagged_node(run: FaultyRun) -> None:
    run.observer.on_tag_removed(run.other)
    run.skip(300)
    run.grant()


@violates("grant_goes_to_member", unverified=("n1",))
def grant_to_unverified_instance(run: FaultyRun) -> None:
    run.grant(node=run.world.unverified[0].nodes[0])


@violates("report_is_for_own_cluster")
def accept_report_for_another_cluster(run: FaultyRun) -> None:
    run.receive(replace(run.build_claim(), cluster_id="c2"))


@violates("addresses_are_unique")
def register_ip_twice(run: FaultyRun) -> None:
    run.overwrite_address("duplicate")
    run.observer.on_registration("c1")


# EC2 calls.


@violates("settled_ip_was_associated")
def finish_move_without_calling_ec2(run: FaultyRun) -> None:
    run.overwrite_address(holder=run.other.instance_id, term=run.term + 1)
    run.observer.on_move_finished(run.state, run.address)


@violates("grant_has_fresh_claim", "no_move_from_serving_to_stopped")
def move_to_stopped_node(run: FaultyRun) -> None:
    run.grant()
    run.observer.on_association_changed(run.build_change(run.other, run.term + 1))


@violates("association_has_grant", "no_call_after_later_grant")
def move_under_earlier_term(run: FaultyRun) -> None:
    run.observer.on_association_changed(run.build_change(run.other, run.term - 1))


@violates("holder_is_not_disassociated")
def disassociate_from_holder(run: FaultyRun) -> None:
    run.observer.on_association_changed(run.build_change(None, run.term))


@violates("ip_stays_in_cluster")
def move_to_node_of_another_cluster(run: FaultyRun) -> None:
    instances, instance_id = run.ec2.instances, run.other.instance_id
    instances[instance_id] = replace(instances[instance_id], cluster_id="c2")
    run.observer.on_association_changed(run.build_change(run.other, run.term))


@violates("call_meets_deadline")
def call_ec2_after_deadline(run: FaultyRun) -> None:
    invocation = Invocation(1, run.observer.now, run.region.store)
    invocation.snapshot, invocation.snapshot_at = run.state, run.observer.now
    run.skip(10)
    run.observer.on_associate_call(invocation, run.address.allocation_id)


@violates("repaired_route_had_drifted", overlay=Overlay((0,), tables=1, in_one_vpc=False))
def repair_route_that_is_in_place(run: FaultyRun) -> None:
    run.skip(300)  # The allowance for redundant repairs also covers the start of a run.
    run.commit(phase=Phase.MOVING)


@violates("route_is_declared", overlay=Overlay((0,), tables=1, in_one_vpc=False))
def change_default_route(run: FaultyRun) -> None:
    ((table_id, _),) = run.region.routes.list_tables("c1")
    change = run.build_change(run.active, run.term)
    run.observer.on_route_changed("c1", RouteChange(table_id, "0.0.0.0/0", change, None))


@violates("ec2_call_rate", "alert_rate")
def flood_ec2_and_alerts(run: FaultyRun) -> None:
    for _ in range(100):
        run.observer.on_ec2_call("associate", run.address.allocation_id)
        run.observer.on_alert("Problem Opened", "c1", "eip")
    run.finish()


# Operator requests.


@violates("operator_gets_response")
def crash_during_request(run: FaultyRun) -> None:
    run.observer.on_request_response("request-1", "failover", KeyError("n2"))


@violates("response_matches_state")
def confirm_cancel_without_recording_it(run: FaultyRun) -> None:
    invocation = Invocation(1, run.observer.now, run.region.store)
    request = {"action": "cancel", "cluster": "c1", "by": "alice"}
    run.observer.check(
        operators.check_response_matches_state, request, {"outcome": "canceled"}, invocation
    )


@violates(
    "target_is_unambiguous",
    "request_completes_in_time",
    "request_outcome_is_recorded",
    "request_author_is_recorded",
)
def accept_ambiguous_request_and_lose_it(run: FaultyRun) -> None:
    before = run.state
    run.world.operator_failover(run.cluster, run.other, force=False)
    run.advance_until(lambda: run.address.request)
    assert run.address.request
    request = replace(run.address.request, id="lost")
    run.overwrite_address(request=None)
    nodes = dict.fromkeys(before.nodes, before.nodes[run.other.instance_id])
    run.observer.on_commit(
        before, replace(run.address, request=request), replace(before, nodes=nodes)
    )
    run.finish()


# The agent and the resource agent.


@violates("start_has_grant")
def start_without_grant(run: FaultyRun) -> None:
    run.observer.on_start(run.other, "eip")
    run.end_action(run.other, "start", 0)


@violates("healthy_service_keeps_running")
def stop_healthy_service_during_aws_outage(run: FaultyRun) -> None:
    run.world.error_rates.begin("dynamodb_error", 1.0)
    run.disconnect_active()
    run.observer.on_stop(run.active, "eip")


@violates("monitor_succeeds_with_ip")
def fail_monitor_on_holder(run: FaultyRun) -> None:
    run.end_action(run.active, "monitor", 7)


@violates("dead_holder_is_replaced")
def fail_start_while_holder_is_dead(run: FaultyRun) -> None:
    run.active.cut_power()
    run.observer.on_start(run.other, "eip")
    run.skip(60)
    run.end_action(run.other, "start", 1)


@violates("start_succeeds_with_ip")
def fail_start_long_after_ip_arrived(run: FaultyRun) -> None:
    run.observer.starts[run.active.instance_id, "eip"] = 0.0
    run.end_action(run.active, "start", 1)


@violates("release_is_reported")
def shut_down_without_reporting_stop(run: FaultyRun) -> None:
    run.observer.on_reboot(run.active)
    run.end_action(run.active, "stop", 0)
    run.world.loop.run_until(run.observer.now + 4)


@violates(
    "start_ends_in_time",
    "urgent_claim_slows_down",
    "no_claim_against_visible_holder",
    addresses=2,
    third_party=True,
)
def claim_forever(run: FaultyRun) -> None:
    for second in range(200):
        run.observer.report_checker.on_report_sent(
            run.other, run.build_claim("web", for_ms=1000 * second)
        )
        run.skip(1)


# Recovery.


@violates("resource_stops_without_ip")
def keep_running_without_ip(run: FaultyRun) -> None:
    run.cluster.pacemaker.schedule = lambda *_: None  # type: ignore[method-assign]
    run.other.peer.resources["eip"].role = "Started"
    run.finish()


@violates("service_during_faults", "recovery_is_in_time", "cluster_recovers")
def never_complete_failover(run: FaultyRun) -> None:
    run.ec2.calls_to_throttle = 1_000_000
    run.observer.on_fault_start(run.cluster, Fault("standby", run.observer.now, 0.0, 0, 0, 0.0))
    run.set_standby_mode()
    run.finish(after_seconds=40)


@violates("final_failover_works")
def fail_final_failover(run: FaultyRun) -> None:
    run.ec2.calls_to_throttle = 1_000_000
    run.finish()


@violates("one_move_after_recovery", "one_move_per_fault", serial=True)
def move_twice_for_one_fault(run: FaultyRun) -> None:
    run.observer.on_fault_start(run.cluster, Fault("partition", run.observer.now, 0.0, 0, 0, 0.0))
    change = run.build_change(run.other, run.term + 1)
    run.observer.moves += [(run.observer.now + delay, "R070", change) for delay in (5, 10)]
    run.finish()


@violates("replay_changes_nothing")
def change_term_on_replayed_report(run: FaultyRun) -> None:
    term = run.term + 1
    run.region.deliver = lambda *_: run.overwrite_address(term=term)  # type: ignore[method-assign]
    run.finish()


@pytest.mark.parametrize("example", EXAMPLES)
def test_faulty_example_is_rejected(example: Example) -> None:
    checks, options = EXAMPLES[example]
    run = FaultyRun(**options)
    example(run)
    assert checks <= get_violated_checks(run.observer.violations)


def test_run_without_faulty_events_is_accepted() -> None:
    run = FaultyRun()
    run.finish()
    assert not run.observer.violations


def test_every_check_has_a_faulty_example() -> None:
    paths = (ROOT / "tests/simulation/invariants").glob("*.py")
    source = "\n".join(path.read_text() for path in paths)
    calls = re.findall(r"\.check\(\s*(?:\w+\.)?(?:check_)?(\w+)", source)
    covered = {check for checks, _ in EXAMPLES.values() for check in checks}
    assert covered == set(list_checks()) >= set(calls)
