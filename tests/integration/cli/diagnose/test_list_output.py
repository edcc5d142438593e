"""Tests of the output of `list` when an Availability Zone with 40 clusters fails.

The production API handler and CLI run on in-memory clusters and a fake clock.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.health.checker import ClusterRecord
from eip_arbiter_cli.__main__ import main
from eip_arbiter_cli.client.control_plane import ControlPlane
from eip_arbiter_cli.client.errors import ExitCode

from tests.support.builders import NOW, holding, snapshot, standing_by
from tests.support.fake_region import Region

NAMES = [f"c{number:02d}" for number in range(40)]
ZONE_A, ZONE_B, ZONE_C = (f"eu-central-1{letter}" for letter in "abc")
RunList = Callable[..., tuple[Any, list[str]]]


class Fleet(Region):
    """Clusters whose active node n1 is in zone a and whose standby node n2 is in zone b.

    Attributes:
        faults: Changes to a node's healthy report, by cluster ID and node number.
        zones: The zones of n1 and n2, by cluster ID. Only these clusters exist.
    """

    def __init__(self, size: int) -> None:
        super().__init__()
        self.fleet = self
        self.zones = dict.fromkeys(NAMES[:size], (ZONE_A, ZONE_B))
        self.faults = dict[tuple[str, int], dict[str, Any]]()

    def fail(self, names: Iterable[str], node: int = 2) -> None:
        self.faults |= {(name, node): {"received_at_ms": self.now_ms} for name in names}

    def take_down(self, names: Sequence[str]) -> None:
        """Fail the active nodes. The standby nodes notice, but do not start the service."""
        self.fail(names, node=1)
        lost = {"members": ("n2",), "suspects": {"n1": 59_000}}
        self.faults |= {(name, 2): lost for name in names}

    def __getattr__(self, name: str) -> Any:
        """Leave the other reads of the API to the table."""
        return getattr(self.store, name)

    def list_cluster_ids(self) -> frozenset[str]:
        return frozenset(self.zones)

    def read_clusters(self, cluster_ids: Sequence[str]) -> Iterator[ClusterRecord]:
        healthy: dict[str, Any] = {"ago_ms": NOW - self.now_ms, "public_ips": ("203.0.113.10",)}
        for name in cluster_ids:
            n1 = holding(**healthy | self.faults.get((name, 1), {}))
            n2 = standing_by(**healthy | {"public_ips": ()} | self.faults.get((name, 2), {}))
            first, second = self.zones[name]
            state = snapshot(replace(n1, zone=first), replace(n2, zone=second))
            yield ClusterRecord(name, replace(state, cluster_id=name))


@pytest.fixture
def run_list(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> RunList:
    """Return a function that runs `list` on a fleet, and returns the exit code and the lines."""

    def run(fleet: Fleet, *options: str) -> tuple[Any, list[str]]:
        monkeypatch.setattr(ControlPlane, "_invoke", lambda *args: fleet.call_api(args[-1]))
        monkeypatch.setattr("sys.argv", ["eip-arbiter", "list", *options])
        with pytest.raises(SystemExit) as exit_info:
            main()
        return exit_info.value.code, capsys.readouterr().out.splitlines()

    return run


def test_list_ends_with_every_outage_and_the_totals(run_list: RunList) -> None:
    fleet = Fleet(40)
    fleet.zones |= dict.fromkeys(NAMES[30:35], (ZONE_B, ZONE_A))
    fleet.fail(NAMES[:30])
    fleet.take_down(NAMES[30:35])
    fleet.now_ms += 60_000
    code, lines = run_list(fleet)
    assert code == ExitCode.PROBLEMS
    assert len(lines) <= 1 + 40 + 20, "the header, the rows and a summary that fits on a screen"
    assert sum(line.startswith("DOWN: ") for line in lines[-20:]) == 5
    assert lines[-1] == "40 clusters: 5 DOWN, 30 at risk, 5 ok."
    _, lines = run_list(fleet, "--problems")
    assert sum(" is at risk: " in line for line in lines) == 30
    assert not any(line.startswith("ok ") for line in lines)


def test_list_accepts_unknown_keys_and_codes_from_a_newer_stack(
    run_list: RunList, monkeypatch: pytest.MonkeyPatch
) -> None:
    fleet = Fleet(1)
    fleet.fail(NAMES[:1])
    fleet.now_ms += 60_000
    response = fleet.call_api({"action": "list"})
    (cluster,) = response["clusters"]
    cluster.update(severity="notice", state="new", added=1)
    cluster["problems"][0].update(severity="notice", kind="new", added=1)
    cluster["addresses"][0].update(failover="partly", added=1)
    monkeypatch.setattr(fleet, "call_api", lambda _: {**response, "added": 1})
    code, lines = run_list(fleet)
    assert code == ExitCode.PROBLEMS
    assert {"notice", "partly"} <= set(lines[1].split())


def test_list_applies_the_zone_before_the_limit_and_refuses_a_typo(run_list: RunList) -> None:
    fleet = Fleet(3)
    fleet.zones["c02"] = ZONE_A, ZONE_C
    _, (_, row, _, totals) = run_list(fleet, "--zone", ZONE_C, "--limit", "1")
    assert (row.split()[1], row.split()[-1], totals) == ("c02", ZONE_A, "1 cluster: 1 ok.")
    assert run_list(fleet, "--zone", "eu-central-1") == (ExitCode.REFUSED, [])


def test_list_explains_ok(run_list: RunList) -> None:
    fleet = Fleet(1)
    _, (_, row, legend, _) = run_list(fleet)
    assert row.split()[-2:] == ["ok", "eu-central-1a"]
    assert "no obstacle to a failover is known" in legend


def test_list_of_problems_succeeds_if_all_clusters_are_healthy(run_list: RunList) -> None:
    code, lines = run_list(Fleet(2), "--problems")
    assert (code, lines[-1]) == (ExitCode.OK, "2 clusters: 2 ok.")
