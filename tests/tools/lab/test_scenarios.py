"""The scenario runner, and the parts of the suites that need no cluster."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import MagicMock

import pytest

from tools.lab.__main__ import SUITES, main
from tools.lab.cluster.protocol import ClusterError
from tools.lab.deployment import OVERLAY_IP
from tools.lab.emulator.faults import FaultSwitch
from tools.lab.scenarios import outages, peers
from tools.lab.scenarios.context import Context
from tools.lab.scenarios.results import (
    Result,
    format_measurements,
    format_verdict,
    write_json,
)
from tools.lab.scenarios.runner import Options, Scenario, Suite
from tools.lab.solutions import EipArbiter, Solution


class FakeContext(Context):
    """A context in which every wait times out."""

    def __init__(self) -> None:
        wait_until = MagicMock(side_effect=ClusterError("timeout"))
        super().__init__(MagicMock(cluster=MagicMock(nodes=("n1", "n2"), wait_until=wait_until)))

    def wait_for_steady_state(self) -> str:
        return "n2"


def test_runner_records_failures_and_replaces_the_cluster_afterward() -> None:
    clusters = []

    @contextlib.contextmanager
    def start_cluster(_variant: str, _options: Options) -> Iterator[Context]:
        clusters.append(FakeContext())
        yield clusters[-1]

    def fail(ctx: Context) -> None:
        ctx.expect(False, "one move")
        ctx.record_with_limit("stops", 1, 0)
        ctx.record_with_limit("seconds", 4, 3)
        ctx.expect_eventually(lambda: False, "continues after the timeout")
        ctx.wait(lambda: False, "ends the scenario")
        ctx.expect(False, "is not reached")

    scenarios: list[Scenario[Context]] = [
        Scenario("good", "", lambda ctx: ctx.record_with_limit("seconds", 3, 3)),
        Scenario("bad", "", fail),
        Scenario("unsupported", "", fail, variants=["b"]),
    ]
    suite = Suite(scenarios, ["a", "b"], start_cluster)
    results = list(suite.run_variant("a", list(suite.by_name), Options(runs=2)))
    assert [result.ok for result in results] == [True, False, True, False]
    assert results[1].failures == [
        "expected: one move",
        "stops is 1, expected at most 0",
        "timeout",
        "timeout",
    ]
    assert results[1].overruns == ["seconds is 4, expected at most 3"]
    assert len(clusters) == 2


def test_output_shows_measurements_and_failures(tmp_path: Path) -> None:
    results = [
        Result("stop", "a", 0, {"moves": 1}),
        Result("stop", "a", 1, {"moves": 3}, failures=["expected: one move"]),
        Result("stop", "b", 0, {"moves": None}),
    ]
    assert format_measurements(results).splitlines() == [
        "Scenario   Measurement   a                 b",
        "stop       moves         median 2, max 3   none",
    ]
    assert "FAILED stop (a, run 1): expected: one move\n2 of 3" in format_verdict(results)
    write_json(tmp_path / "results.json", "failover", results)
    assert json.loads((tmp_path / "results.json").read_text())["ok"] is False


@pytest.mark.parametrize(
    ("suite", "variant", "baseline", "measurement", "limit"),
    [
        ("outages", "eip-arbiter", "awseip", "stopped_seconds", 1.0),
        ("outages", "eip-arbiter-overlay", "aws-vpc-move-ip", "stopped_seconds", 1.0),
    ],
)
@pytest.mark.parametrize(("excess", "is_ok"), [(0.0, True), (0.1, False)])
def test_variant_fails_if_too_much_slower_than_its_baseline(
    *,
    suite: str,
    variant: str,
    baseline: str,
    measurement: str,
    limit: float,
    excess: float,
    is_ok: bool,
) -> None:
    result = Result("scenario", variant, values={measurement: 5.0 + limit + excess})
    SUITES[suite].compare([result, Result("scenario", baseline, values={measurement: 5.0})])
    assert result.ok is is_ok


@pytest.mark.parametrize("command", [["demo"], ["run", "failover"]])
def test_unknown_scenario_is_rejected_with_the_valid_names(
    command: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    assert main([*command, "--scenarios", "earthquake"]) == 2
    assert "split-brain" in capsys.readouterr().err


@pytest.mark.parametrize("name", outages.OUTAGES)
@pytest.mark.parametrize(
    ("overlays", "move_call", "other_call"),
    [([], "AssociateAddress", "ReplaceRoute"), (["eip"], "ReplaceRoute", "AssociateAddress")],
)
def test_outage_fails_the_call_that_moves_the_ip_until_aws_recovers(
    name: str, overlays: list[str], move_call: str, other_call: str
) -> None:
    faults = FaultSwitch()
    # With a start time in the past, the replay does not sleep.
    ctx = MagicMock(started_at=-1000.0)
    ctx.aws.faults, ctx.world.overlays = faults, overlays
    is_regional = name == "2025-10"

    outages.OUTAGES[name].inject(ctx)
    assert faults.take("n1", "ec2", move_call) is not None
    assert (faults.take("n1", "ec2", other_call) is not None) is is_regional
    assert ctx.cluster.power_off.called is not is_regional

    outages.OUTAGES[name].replay(ctx)
    assert faults.take("n1", "ec2", move_call) is None


@pytest.mark.parametrize(
    ("variant", "solution", "overlays"),
    [
        ("awseip", "awseip", None),
        ("eip-arbiter", "EIP Arbiter", None),
        ("aws-vpc-move-ip", "aws-vpc-move-ip", {"eip": OVERLAY_IP}),
        ("eip-arbiter-overlay", "EIP Arbiter", {"eip": OVERLAY_IP}),
    ],
)
def test_variant_gets_the_type_of_ip_that_its_solution_manages(
    monkeypatch: pytest.MonkeyPatch, variant: str, solution: str, overlays: dict[str, str] | None
) -> None:
    real_cluster = MagicMock()
    real_cluster.return_value.__enter__.return_value.cluster.nodes = ("n1", "n2")
    monkeypatch.setattr(peers, "real_cluster", real_cluster)
    for solution_class in (Solution, EipArbiter):
        monkeypatch.setattr(solution_class, "install", MagicMock())
    with outages.SUITE.start_cluster(variant, Options()) as ctx:
        assert ctx.solution.name == solution
    real_cluster.assert_called_once_with(
        token_ms=1000, resources=() if overlays else None, overlays=overlays
    )
