"""`status --wait` ends as soon as the cluster is ok."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace

import pytest
from eip_arbiter_cli.client.errors import ExitCode
from eip_arbiter_cli.diagnose import commands

from tests.support.cli.replace_ip import use_local_api  # noqa: F401
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("use_local_api")]


def run_in_pauses(monkeypatch: pytest.MonkeyPatch, *steps: Callable[[], object]) -> list[float]:
    """Run one step in each of the command's first pauses, and return the list of all pauses."""
    pauses: list[float] = []

    def sleep(seconds: float) -> None:
        pauses.append(seconds)
        if len(pauses) <= len(steps):
            steps[len(pauses) - 1]()

    fake_time = SimpleNamespace(monotonic=lambda: sum(pauses), sleep=sleep)
    monkeypatch.setattr(commands, "time", fake_time)
    return pauses


def test_wait_outlasts_an_unknown_cluster_and_a_problem(
    run: Run, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    pauses = run_in_pauses(
        monkeypatch,
        lambda: cluster.local.deliver(cluster.runs("n1")),
        lambda: cluster.local.settle_on_n1(cluster),
    )
    result = run("status", cluster.id, "--wait", "60", "--json")
    assert (result.status, result.response["state"], len(pauses)) == (ExitCode.OK, "ok", 2)


def test_wait_prints_the_problem_when_the_time_is_up(
    run: Run, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.local.deliver(cluster.runs("n1"))
    pauses = run_in_pauses(monkeypatch)
    result = run("status", cluster.id, "--wait", "3")
    assert (result.status, "at risk" in result.out, sum(pauses)) == (ExitCode.PROBLEMS, True, 3)


def test_trial_passes_only_without_wait(run: Run, cluster: Cluster) -> None:
    cluster.local.settle_on_n1(cluster)
    for report in (cluster.runs, "n1"), (cluster.stands_by, "n2"):
        cluster.local.deliver(report[0](report[1], externally_managed=("eip",)))
    assert run("status", cluster.id).status == ExitCode.OK
    assert run("status", cluster.id, "--wait", "0").status == ExitCode.PROBLEMS


@pytest.mark.parametrize("options", [["--watch"], ["--stack", "missing"]])
def test_mistakes_end_the_wait_immediately(
    run: Run, monkeypatch: pytest.MonkeyPatch, options: list[str]
) -> None:
    pauses = run_in_pauses(monkeypatch)
    assert (run("status", "web", "--wait", "60", *options).status, pauses) == (ExitCode.USAGE, [])
