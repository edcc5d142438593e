"""The invariant checks take no limit from the product, and grant allowances only where needed."""

from __future__ import annotations

import ast
import importlib
import re
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from tests.simulation import liveness, serving, standing_by
from tests.simulation.faults import Fault
from tests.simulation.node import Node
from tests.simulation.report import Summary
from tests.simulation.stage import Stage, scene
from tests.simulation.world import run
from tools.lab.limits import Allowance, AllowanceLedger

HERE = Path(__file__).parent
PRODUCT = ("eip_", "tests.simulation.product")
CHECK_MODULES = (
    *("bounds", "deadline", "evidence", "invariants", "liveness", "operators", "routing"),
    *("sampler", "serving", "standing_by", "stopped_target", "strangers", "told_by_nodes"),
    *("told_by_region", "truth", "watch", "ways", "witness"),
)


def wait(stage: Stage, seconds: float) -> None:
    stage.world.loop.run_until(stage.world.loop.now + seconds)


def list_violated_checks(stage: Stage) -> list[str]:
    return [violation.split(": ")[1] for violation in stage.world.watch.violations]


# Where the limits come from.


@pytest.mark.parametrize("module", CHECK_MODULES)
def test_check_reads_no_number_from_the_product(module: str) -> None:
    nodes = list(ast.walk(ast.parse((HERE / f"{module}.py").read_text())))
    imported = {
        alias.name: getattr(importlib.import_module(node.module or ""), alias.name, None)
        for node in nodes
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith(PRODUCT)
        for alias in node.names
    }
    assert not [name for name, value in imported.items() if isinstance(value, int | float)]
    assert not imported.keys() & {"Policy", "Settings"}
    attributes = [ast.unparse(node) for node in nodes if isinstance(node, ast.Attribute)]
    assert not [name for name in attributes if re.search(r"\b(policy|settings)\.|report_sec", name)]


def test_every_allowance_in_the_table_is_granted_by_a_check() -> None:
    lab = HERE.parents[1] / "tools/lab"
    files = [*(HERE / f"{module}.py" for module in CHECK_MODULES), HERE / "test_third_vote.py"]
    files += [*lab.glob("rounds/*.py"), *lab.glob("promises/*.py")]
    granted = {name for file in files for name in re.findall(r"Allowance\.(\w+)", file.read_text())}
    assert granted == set(Allowance.__members__)


# What counts as used.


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
    [(5, [], {}), (22, [], {"drift_repair": 1}), (40, ["i6_in_time"], {})],
)
def test_recovery_check_counts_the_allowance_of_an_outage_once(
    seconds: int, violated: list[str], used: dict[str, int]
) -> None:
    """An operator takes the IP off the active node. Only the check's clock runs meanwhile."""
    stage = Stage(1)
    world = stage.world
    recovery = liveness.Recovery(world.watch)
    world.meddle(stage.cluster, stage.active, takes_off=True)
    for _ in range(seconds):
        recovery.step()
        world.loop.now += 1.0
    world.meddle(stage.cluster, stage.active, takes_off=False)
    recovery.step()
    assert list_violated_checks(stage) == violated
    assert world.watch.allowances.used == used


@pytest.mark.parametrize(
    ("seconds", "fault", "violated", "used"),
    [
        (55, "", [], {}),
        (65, "", ["lost_copy_runs_on"], {}),
        (55, "aws_fault", [], {}),
        (75, "aws_fault", [], {"aws_fault": 1}),
        (85, "aws_fault", ["lost_copy_runs_on"], {}),
        (85, "node_unreachable", [], {"node_unreachable": 1}),
        (95, "node_unreachable", ["lost_copy_runs_on"], {}),
    ],
)
def test_service_without_its_ip_must_stop_within_the_limit(
    seconds: int, fault: str, violated: list[str], used: dict[str, int]
) -> None:
    """From 10 s to 30 s, an AWS fault suspends the clock, and an unreachable node restarts it."""
    stage = Stage(1)
    world, (standby,) = stage.world, stage.others
    check = liveness.Lasting(world.watch)
    for second in range(seconds):
        if fault == "aws_fault" and second in (10, 30):
            (world.weather.begin if second == 10 else world.weather.end)("ec2_error", 1.0)
        standby.cuts_from_aws = int(fault == "node_unreachable" and 10 <= second < 30)
        check.look(stage.cluster, "eip", [stage.active, standby])
        world.loop.now += 1.0
    check.look(stage.cluster, "eip", [stage.active])
    assert list_violated_checks(stage) == violated
    assert world.watch.allowances.used == used


def test_summary_shows_allowances_and_the_runs_in_which_each_check_applied() -> None:
    setup = scene(1, 70.0, Fault("holder_dies", 40.0, 20.0, 0, 0, 0.9))
    summary = Summary()
    for changed in (setup, replace(setup, serial=True), replace(setup, serial=True, lasting=True)):
        result = run(changed)
        result.allowances_used["frozen_start"] += 1
        summary.add(result)
    document, lines = summary.as_json(), [" ".join(line.split()) for line in summary.lines()]
    assert document["runs_by_conditional_check"] == {
        "one move for a fault": 2,
        "a node serves within 30 s": 1,
        "the final failover works": 3,
    }
    assert document["allowances"]["frozen_start"]["used"] == 3
    assert any(line.startswith("frozen_start 3 5 s docs/how-it-works.md") for line in lines)
    assert any('"one move for a fault" applied in 2 of 3 runs' in line for line in lines)


# A start that succeeds on a node without the IP. These histories are written by hand, because the
# product does not produce the faulty ones.


def freeze(stage: Stage, node: Node, seconds: float) -> None:
    node.freeze()
    wait(stage, seconds)
    node.thaw()
    stage.world.watch.disturb(node)


def end_start(stage: Stage, node: Node) -> list[str]:
    """Record a successful start on the node, and return the checks that reject it."""
    stage.world.watch.check(serving.i11_started_where_granted, node, "eip")
    return list_violated_checks(stage)


def test_start_without_the_ip_is_rejected_after_a_fault_that_is_no_freeze() -> None:
    stage = Stage(1)
    (standby,) = stage.others
    stage.world.watch.started(standby, "eip")
    stage.world.watch.fault(stage.cluster, Fault("cut_aws_all", 60.0, 1.0, 0, 0, 0.5))
    assert end_start(stage, standby) == ["i11_started_where_granted"]


def test_start_is_rejected_after_a_freeze_if_the_node_never_had_the_ip() -> None:
    stage = Stage(1)
    (standby,) = stage.others
    stage.world.watch.started(standby, "eip")
    freeze(stage, standby, 30)
    assert end_start(stage, standby) == ["i11_started_where_granted"]


def test_start_is_rejected_if_it_began_after_the_freeze() -> None:
    stage = Stage(1)
    freeze(stage, stage.active, 30)
    stage.world.watch.started(stage.active, "eip")
    assert end_start(stage, stage.active) == ["i11_started_where_granted"]


def test_start_is_rejected_if_it_ends_long_after_the_freeze() -> None:
    stage = Stage(1)
    stage.world.watch.started(stage.active, "eip")
    freeze(stage, stage.active, 30)
    wait(stage, 6)
    assert end_start(stage, stage.active) == ["i11_started_where_granted"]


def test_start_is_accepted_if_the_node_had_the_ip_when_it_froze() -> None:
    stage = Stage(1)
    stage.world.watch.started(stage.active, "eip")
    freeze(stage, stage.active, 30)
    assert end_start(stage, stage.active) == []
    assert stage.world.watch.allowances.used["frozen_start"] == 1


# A failover that takes 35 s while the surviving node cannot reach AWS for 20 s.


def cut_path_by_the_move(_stage: Stage, node: Node) -> None:
    node.way_back_at = node.loop.now + 20


def cut_network(stage: Stage, node: Node) -> None:
    node.cuts_from_aws = 1
    stage.world.loop.at(20, lambda: setattr(node, "cuts_from_aws", 0))


def hang_agent(stage: Stage, node: Node) -> None:
    assert node.agent
    stage.world.loop.freeze(node.agent.process)
    stage.world.loop.at(20, lambda: node.restart_agent(cleanly=False))


def run_slow_failover(stage: Stage, when_ip_arrives: Callable[[Stage, Node], None]) -> None:
    """Run the final failover. Pacemaker keeps the service stopped until 35 s have passed."""
    pacemaker = stage.cluster.pacemaker

    def on_association(_landing: object) -> None:
        stage.ec2.told = lambda _landing: None
        pacemaker.disable("eip")
        when_ip_arrives(stage, stage.others[0])

    stage.ec2.told = on_association
    stage.world.loop.at(35, lambda: pacemaker.enable("eip"))
    standing_by.run_final_failover(stage.world.watch)


def test_slow_failover_is_accepted_if_the_move_cut_the_path_to_aws() -> None:
    stage = Stage(1)
    run_slow_failover(stage, cut_path_by_the_move)
    assert list_violated_checks(stage) == []
    assert stage.world.watch.allowances.used["move_cuts_path"] == 1


@pytest.mark.parametrize("fault", [cut_network, hang_agent])
def test_slow_failover_is_rejected_if_the_node_is_unreachable_for_another_reason(
    fault: Callable[[Stage, Node], None],
) -> None:
    stage = Stage(1)
    run_slow_failover(stage, fault)
    assert list_violated_checks(stage) == ["next_failover_works"]


def test_slow_failover_is_rejected_if_the_path_was_cut_before_the_ip_arrived() -> None:
    stage = Stage(1)
    stage.world.loop.at(0.1, lambda: cut_path_by_the_move(stage, stage.others[0]))
    run_slow_failover(stage, lambda _stage, _node: None)
    assert list_violated_checks(stage) == ["next_failover_works"]
