"""The checks and the plans of random runs on a production cluster."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator
from itertools import combinations
from typing import Any
from unittest.mock import MagicMock

import pytest

from tools.lab.faults.base import Verifier
from tools.lab.production.variants import POSTGRES, WEB
from tools.lab.random_faults import execution
from tools.lab.random_faults.plan import HOLDER, UNTIL_SETTLED, Fault, draw_plan
from tools.lab.random_faults.production_plan import draw_production_plan
from tools.lab.random_faults.record import InjectedFault, Operation
from tools.lab.random_faults.service_invariants import ServiceRecord, find_service_violations

Operations = tuple[Operation, ...]


def fault(name: str, node: str = "n1", seconds: float = 12) -> InjectedFault:
    return InjectedFault(name, node, 0, 0.1, seconds, seconds + 0.1)


def run(action: str, at: float, node: str = "n1", seconds: float = 1, rc: int = 0) -> Operations:
    return Operation(at, node, action, None), Operation(at + seconds, node, action, rc)


def restart(at: float, node: str = "n1", after: float = 2) -> Operations:
    return run("stop", at, node) + run("start", at + after, node)


def web(operations: Operations, *faults: InjectedFault, **fields: Any) -> ServiceRecord:
    """Build a run that starts on n1. By default, a partition ends during an AWS outage."""
    faults = faults or (fault("partition"), fault("aws_errors", seconds=200))
    return ServiceRecord("n1", 0, 220, faults, operations, **{"merged_at": 15, **fields})


def other(operations: Operations, *faults: InjectedFault, **fields: Any) -> ServiceRecord:
    """Build a run with a service that may restart at a merge."""
    return web(operations, *faults, may_restart_at_merge=True, **fields)


TO_N2, N2_STARTS = ((9, "n2"),), run("start", 10, "n2")
WAITING_START = run("start", 7, "n2", seconds=60, rc=1)

CORRECT_RUNS = {
    "no operation": web(()),
    "stop after the IP has left": web(N2_STARTS + run("stop", 16), ip_locations=TO_N2),
    "clean shutdown": web(run("stop", 1) + N2_STARTS, fault("stop"), ip_locations=TO_N2),
    "stop of a service that lost power": web(restart(16), fault("power_loss")),
    "one restart": other(restart(16)),
    "one restart for each merge": other(
        restart(16) + restart(30), fault("partition"), fault("kill_corosync", "n2", 25)
    ),
    "demotion and stop are one restart": other(
        run("demote", 16) + restart(18) + run("promote", 22), is_promotable=True
    ),
    "return after a waiting start": other(restart(16, after=80), ip_operations=WAITING_START),
    "restart after a waiting start": other(restart(70), ip_operations=WAITING_START),
    "slow service": other(run("stop", 16, seconds=40) + run("start", 80, seconds=40)),
    "stalled lab": other(restart(16, after=40), stalls=((20, 35),)),
}
FORBIDDEN_STOPS = {
    "at the merge": web(restart(16)),
    "when AWS returns": web(restart(205)),
    "on the new active node": web(N2_STARTS + restart(16, "n2"), ip_locations=TO_N2),
    "before the IP leaves": web(run("stop", 8) + N2_STARTS, ip_locations=TO_N2),
    "on an isolated node": web(restart(8), fault("partition"), fault("aws_blackhole")),
    "with a dead agent": web(restart(8), fault("kill_agent")),
    "while the peer is down": web(restart(8), fault("kill_corosync", "n2")),
    "after a freeze": web(restart(12), fault("freeze")),
    "after a reboot": web(run("start", 16) + restart(30), fault("reboot")),
    "after a start without a result": web(
        N2_STARTS[:1] + run("probe", 14, "n2") + restart(20, "n2"), ip_locations=TO_N2
    ),
    "second restart": other(restart(16) + restart(70)),
    "restart long after the merge": other(restart(46)),
    "restart before the merge": other(restart(8)),
    "restart when the peer boots": other(restart(16), fault("power_loss", "n2")),
    "demotion without a merge": other(
        run("demote", 16) + run("promote", 18), fault("aws_errors"), is_promotable=True
    ),
}
LASTING_OUTAGES = {
    "never returns": other(run("stop", 16)),
    "returns with AWS": other(restart(16, after=190)),
    "just over the limit": other(restart(16, after=32)),
    "runs without the IP": other(N2_STARTS + run("stop", 16, "n2"), ip_locations=TO_N2),
    "never starts on the node with the IP": web((), ip_locations=TO_N2),
    "start fails": other(run("stop", 16) + run("start", 18, rc=1)),
    "not promoted": other(run("demote", 16) + restart(18), is_promotable=True),
    "late after a waiting start": other(restart(16, after=82), ip_operations=WAITING_START),
    "a start after the merge waits": other(
        restart(16, after=65), ip_operations=run("start", 18, seconds=60)
    ),
    "overlapping stalls count once": other(restart(16, after=50), stalls=((20, 35), (21, 36))),
}


def list_violated_checks(record: ServiceRecord) -> list[str]:
    return [violation.partition(":")[0] for violation in find_service_violations(record)]


@pytest.mark.parametrize("name", CORRECT_RUNS)
def test_correct_run_has_no_violations(name: str) -> None:
    assert find_service_violations(CORRECT_RUNS[name]) == []


@pytest.mark.parametrize("name", FORBIDDEN_STOPS)
def test_stop_on_a_healthy_node_with_the_ip_is_a_violation(name: str) -> None:
    assert list_violated_checks(FORBIDDEN_STOPS[name]) == ["service_keeps_running"]


@pytest.mark.parametrize("name", LASTING_OUTAGES)
def test_lasting_outage_after_a_merge_is_a_violation(name: str) -> None:
    assert list_violated_checks(LASTING_OUTAGES[name]) == ["service_returns_after_merge"]


def test_plans_without_fencing_often_merge_during_an_aws_fault() -> None:
    plans = [draw_production_plan(1, number, WEB).faults for number in range(1, 2000, 2)]
    assert not any(a.conflicts_with(b) for faults in plans for a, b in combinations(faults, 2))
    merges = [faults for faults in plans if any(f.seconds == UNTIL_SETTLED for f in faults)]
    assert 500 < len(merges) < 800
    for kind in ("partition", "kill_corosync", "kill_agent", "aws_errors", "aws_blackhole"):
        assert sum((f.kind, f.role) == (kind, HOLDER) for faults in merges for f in faults) > 50
    seconds = {int(faults[0].seconds) for faults in merges if faults[0].kind == "partition"}
    assert seconds >= set(range(4, 30))
    assert max(seconds) > 70


def test_plans_without_fencing_sometimes_prevent_a_takeover_for_a_minute() -> None:
    plans = [draw_production_plan(1, number, WEB).faults for number in range(1, 2000, 2)]
    losses = [faults[-1] for faults in plans if faults[-1].kind in ("power_loss", "stop", "reboot")]
    assert 80 < sum(fault.role == HOLDER and fault.seconds >= 60 for fault in losses) < 160


def test_plans_with_fencing_have_no_arranged_merge() -> None:
    assert all(draw_production_plan(1, n, POSTGRES) == draw_plan(1, n) for n in range(20))


def test_scheduler_keeps_a_fault_until_the_cluster_has_settled(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    events: list[str] = []
    both_injected = threading.Barrier(2)

    @contextlib.contextmanager
    def inject(_lab: object, node: str) -> Iterator[Verifier]:
        both_injected.wait(60)
        yield lambda: ""
        events.append(f"cleared on {node}")

    monkeypatch.setattr(execution, "INJECTORS", {"partition": inject, "aws_refused": inject})
    lab = MagicMock()
    lab.cluster.nodes = "n1", "n2"
    faults = Fault("partition", 0, 0, 0.1), Fault("aws_refused", 1, 0, UNTIL_SETTLED)
    execution.FaultScheduler(lab, "n1").inject_all(faults, lambda: events.append("settled"))
    assert events == ["cleared on n1", "settled", "cleared on n2"]
