"""The invariant checks take no limit from the product, and grant allowances only where needed."""

from __future__ import annotations

import ast
import importlib
import re
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from tests import ROOT
from tests.simulation.faults.schedules import Fault
from tests.simulation.invariants import availability, liveness, service
from tests.simulation.model.node import Node
from tests.simulation.scripted_run import ScriptedRun, make_scripted_setup
from tests.simulation.summary import Summary
from tests.simulation.world import run
from tools.lab.limits import Allowance, AllowanceLedger

HERE = ROOT / "tests/simulation"
PRODUCT = ("eip_", "tests.simulation.product")
CHECK_MODULES = sorted(HERE.glob("invariants/[a-z]*.py"))


def wait(sim: ScriptedRun, seconds: float) -> None:
    sim.world.loop.run_until(sim.world.loop.now + seconds)


def list_violated_checks(sim: ScriptedRun) -> list[str]:
    return [violation.split(": ")[1] for violation in sim.world.observer.violations]


# The source of the limits.


@pytest.mark.parametrize("module", CHECK_MODULES, ids=lambda path: path.stem)
def test_check_reads_no_number_from_the_product(module: Path) -> None:
    nodes = list(ast.walk(ast.parse(module.read_text())))
    imported = {
        alias.name: getattr(importlib.import_module(node.module or ""), alias.name, None)
        for node in nodes
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith(PRODUCT)
        for alias in node.names
    }
    assert not [name for name, value in imported.items() if isinstance(value, int | float)]
    assert not imported.keys() & {"Policy", "Settings"}
    attributes = [ast.unparse(node) for node in nodes if isinstance(node, ast.Attribute)]
    assert not [name for name in attributes if re.search(r"\b(policy|settings)\.", name)]


def test_every_allowance_in_the_table_is_granted_by_a_check() -> None:
    lab = HERE.parents[1] / "tools/lab"
    files = [*CHECK_MODULES, *(path for path in lab.rglob("*.py") if path.name != "limits.py")]
    granted = {name for file in files for name in re.findall(r"Allowance\.(\w+)", file.read_text())}
    assert granted == set(Allowance.__members__)


# Counting the allowances that were used.


@pytest.mark.parametrize(
    ("seconds", "violations", "used"),
    [
        (15, [], {}),
        (20, [], {"pending_request": 1}),
        (50, [], {"request_ban": 1, "pending_request": 1}),
        (60, ["late"], {}),
    ],
)
def test_ledger_counts_an_allowance_only_if_the_check_needed_it(
    seconds: float, violations: list[str], used: dict[str, int]
) -> None:
    ledger = AllowanceLedger()

    def check() -> list[str]:
        extensions = map(ledger.extra_seconds, (Allowance.REQUEST_BAN, Allowance.PENDING_REQUEST))
        return ["late"] if seconds > 15 + sum(extensions) else []

    assert ledger.evaluate(check) == violations
    assert ledger.used == used


@pytest.mark.parametrize(
    ("seconds", "violated", "used"),
    [(5, [], {}), (22, [], {"drift_repair": 1}), (40, ["recovery_is_in_time"], {})],
)
def test_recovery_check_counts_the_allowance_of_an_outage_once(
    seconds: int, violated: list[str], used: dict[str, int]
) -> None:
    """An operator disassociates the IP. The clock then advances, but only the checker runs."""
    sim = ScriptedRun(1)
    world = sim.world
    recovery = liveness.RecoveryChecker(world.observer)
    world.move_ip_manually(sim.cluster, sim.active, disassociate=True)
    for _ in range(seconds):
        recovery.step()
        world.loop.now += 1.0
    world.move_ip_manually(sim.cluster, sim.active, disassociate=False)
    recovery.step()
    assert list_violated_checks(sim) == violated
    assert world.observer.allowances.used == used


@pytest.mark.parametrize(
    ("seconds", "fault", "violated", "used"),
    [
        (55, "", [], {}),
        (65, "", ["resource_stops_without_ip"], {}),
        (55, "aws_fault", [], {}),
        (75, "aws_fault", [], {"aws_fault": 1}),
        (85, "aws_fault", ["resource_stops_without_ip"], {}),
        (85, "node_unreachable", [], {"node_unreachable": 1}),
        (95, "node_unreachable", ["resource_stops_without_ip"], {}),
    ],
)
def test_service_without_its_ip_must_stop_within_the_limit(
    seconds: int, fault: str, violated: list[str], used: dict[str, int]
) -> None:
    """From 10 s to 30 s, an AWS fault suspends the clock, and an unreachable node restarts it."""
    sim = ScriptedRun(1)
    world, (standby,) = sim.world, sim.others
    check = liveness.LostIpChecker(world.observer)
    for second in range(seconds):
        if fault == "aws_fault" and second in (10, 30):
            (world.error_rates.begin if second == 10 else world.error_rates.end)("ec2_error", 1.0)
        standby.aws_disconnections = int(fault == "node_unreachable" and 10 <= second < 30)
        check.sample(sim.cluster, "eip", [sim.active, standby])
        world.loop.now += 1.0
    check.sample(sim.cluster, "eip", [sim.active])
    assert list_violated_checks(sim) == violated
    assert world.observer.allowances.used == used


def test_summary_shows_allowances_and_the_runs_in_which_each_check_applied() -> None:
    setup = make_scripted_setup(1, 70.0, Fault("holder_dies", 40.0, 20.0, 0, 0, 0.9))
    summary = Summary()
    for changed in (
        setup,
        replace(setup, serial=True),
        replace(setup, serial=True, persistent=True),
    ):
        result = run(changed)
        result.allowances_used["frozen_start"] += 1
        summary.add(result)
    document, lines = summary.as_json(), [" ".join(line.split()) for line in summary.lines()]
    expected = {
        "one_move_per_fault": 2,
        "recovery_is_in_time": 0,
        "service_during_faults": 1,
        "final_failover_works": 3,
    }
    assert {name: document["runs_by_applied_check"][name] for name in expected} == expected
    assert document["allowances"]["frozen_start"]["used"] == 3
    assert any(line.startswith("frozen_start 3 5 s the node had the IP") for line in lines)
    assert any("one_move_per_fault 2," in line for line in lines)


# A start that succeeds on a node without the IP. These histories are written by hand, because the
# product does not produce the faulty ones.


def freeze(sim: ScriptedRun, node: Node, seconds: float) -> None:
    node.freeze()
    wait(sim, seconds)
    node.thaw()
    sim.world.observer.mark_disturbed(node)


def end_start(sim: ScriptedRun, node: Node) -> list[str]:
    """Record a successful start on the node, and return the checks that reject it."""
    sim.world.observer.check(service.check_start_has_grant, node, "eip")
    return list_violated_checks(sim)


def test_start_without_the_ip_is_rejected_after_a_fault_other_than_a_freeze() -> None:
    sim = ScriptedRun(1)
    (standby,) = sim.others
    sim.world.observer.on_start(standby, "eip")
    sim.world.observer.on_fault_start(
        sim.cluster, Fault("aws_unreachable_for_all", 60.0, 1.0, 0, 0, 0.5)
    )
    assert end_start(sim, standby) == ["start_has_grant"]


def test_start_is_rejected_after_a_freeze_if_the_node_never_had_the_ip() -> None:
    sim = ScriptedRun(1)
    (standby,) = sim.others
    sim.world.observer.on_start(standby, "eip")
    freeze(sim, standby, 30)
    assert end_start(sim, standby) == ["start_has_grant"]


def test_start_is_rejected_if_it_began_after_the_freeze() -> None:
    sim = ScriptedRun(1)
    freeze(sim, sim.active, 30)
    sim.world.observer.on_start(sim.active, "eip")
    assert end_start(sim, sim.active) == ["start_has_grant"]


def test_start_is_rejected_if_it_ends_long_after_the_freeze() -> None:
    sim = ScriptedRun(1)
    sim.world.observer.on_start(sim.active, "eip")
    freeze(sim, sim.active, 30)
    wait(sim, 6)
    assert end_start(sim, sim.active) == ["start_has_grant"]


def test_start_is_accepted_if_the_node_had_the_ip_when_it_froze() -> None:
    sim = ScriptedRun(1)
    sim.world.observer.on_start(sim.active, "eip")
    freeze(sim, sim.active, 30)
    assert end_start(sim, sim.active) == []
    assert sim.world.observer.allowances.used["frozen_start"] == 1


# A failover that takes 35 s while the surviving node cannot reach AWS for 20 s.


def disconnect_by_move(_sim: ScriptedRun, node: Node) -> None:
    node.reconnects_at = node.loop.now + 20


def disconnect_by_network_fault(sim: ScriptedRun, node: Node) -> None:
    node.aws_disconnections = 1
    sim.world.loop.at(20, lambda: setattr(node, "aws_disconnections", 0))


def hang_agent(sim: ScriptedRun, node: Node) -> None:
    assert node.agent
    sim.world.loop.freeze(node.agent.process)
    sim.world.loop.at(20, lambda: node.restart_agent(cleanly=False))


def run_slow_failover(
    sim: ScriptedRun, when_ip_arrives: Callable[[ScriptedRun, Node], None]
) -> None:
    """Run the final failover. Pacemaker keeps the service stopped until 35 s have passed."""
    pacemaker = sim.cluster.pacemaker

    def on_association(_ip_change: object) -> None:
        sim.ec2.on_change = lambda _ip_change: None
        pacemaker.disable("eip")
        when_ip_arrives(sim, sim.others[0])

    sim.ec2.on_change = on_association
    sim.world.loop.at(35, lambda: pacemaker.enable("eip"))
    availability.run_final_failover(sim.world.observer)


def test_slow_failover_is_accepted_if_the_move_disconnected_the_node() -> None:
    sim = ScriptedRun(1)
    run_slow_failover(sim, disconnect_by_move)
    assert list_violated_checks(sim) == []
    assert sim.world.observer.allowances.used["move_cuts_path"] == 1


@pytest.mark.parametrize("fault", [disconnect_by_network_fault, hang_agent])
def test_slow_failover_is_rejected_if_the_node_is_unreachable_for_another_reason(
    fault: Callable[[ScriptedRun, Node], None],
) -> None:
    sim = ScriptedRun(1)
    run_slow_failover(sim, fault)
    assert list_violated_checks(sim) == ["final_failover_works"]


def test_slow_failover_is_rejected_if_the_node_disconnected_before_the_ip_arrived() -> None:
    sim = ScriptedRun(1)
    sim.world.loop.at(0.1, lambda: disconnect_by_move(sim, sim.others[0]))
    run_slow_failover(sim, lambda _sim, _node: None)
    assert list_violated_checks(sim) == ["final_failover_works"]
