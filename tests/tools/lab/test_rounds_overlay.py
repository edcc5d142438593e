"""An overlay address in the fault rounds: its faults, and its moves as a whole."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf
from unittest.mock import MagicMock

import pytest

from tests.tools.emulator.helpers import eventually
from tools.lab.deployment import ROOT
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.journal import Reroute
from tools.lab.emulator.overlays import Overlay, as_moves
from tools.lab.emulator.world import World
from tools.lab.faults import INJECTORS
from tools.lab.faults.base import Lab
from tools.lab.random_faults.plan import KINDS
from tools.lab.random_faults.recorder import apart, as_a_whole

OVERLAY = Overlay("vip", "10.99.0.10", ("rtb-1", "rtb-2"))
INSTANCES = {"eni-1": "i-1", "eni-2": "i-2"}


def route(at: float, table: str, to: str, destination: str = "10.99.0.10/32") -> Reroute:
    return Reroute(at, at, "Arbitration", "ReplaceRoute", table, destination, "", to)


BEGIN = [route(0, "rtb-1", "eni-1"), route(1, "rtb-2", "eni-1")]


def seen(*changes: Reroute) -> tuple[list[tuple[float, str, str]], list[tuple[float, float]]]:
    """Its moves as a whole, and when it was torn."""
    moves = list(as_moves(OVERLAY, [*BEGIN, *changes], INSTANCES))
    whole = [(move.at, move.from_instance, move.to_instance) for move in as_a_whole(moves)]
    return whole, apart(moves)


def test_it_has_moved_once_the_last_table_leads_there() -> None:
    moved = seen(route(5, "rtb-1", "eni-2"), route(7, "rtb-2", "eni-2"))
    assert moved == ([(1, "", "i-1"), (7, "i-1", "i-2")], [(5, 7)])


def test_it_is_torn_for_as_long_as_a_table_is_missing() -> None:
    assert seen(route(5, "rtb-1", "eni-2")) == ([(1, "", "i-1")], [(5, inf)])


def test_one_that_comes_back_has_moved_nowhere() -> None:
    moved = seen(route(5, "rtb-1", "eni-2"), route(9, "rtb-1", "eni-1"))
    assert moved == ([(1, "", "i-1"), (9, "i-1", "i-1")], [(5, 9)])


def test_other_tables_and_other_destinations_are_not_its_own() -> None:
    others = route(5, "rtb-3", "eni-2"), route(5, "rtb-1", "eni-2", "10.99.0.11/32")
    assert seen(*others) == ([(1, "", "i-1")], [])


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """A world without a cluster: these faults are EC2's alone."""
    folder, template = tmp_path_factory.mktemp("aws"), "tests/tools/emulator/example/template.yaml"
    with AwsEmulator(ROOT / template, work_dir=folder, stack_name="example") as aws:
        world = World(aws, folder / "metadata", resources=(), overlays={"vip": "10.99.0.10"})
        yield Lab(MagicMock(), MagicMock(), aws, world)


OF_ROUTES = [name for name, kind in KINDS.items() if kind.of_routes]


@pytest.mark.parametrize("kind", OF_ROUTES)
def test_a_fault_of_routes_is_real_and_ends(lab: Lab, kind: str) -> None:
    with INJECTORS[kind](lab, "") as proof:
        assert proof() == ""
    ec2, overlay = lab.aws.client("ec2", "Arbitration"), lab.world.overlays["vip"]
    ec2.describe_route_tables()
    for node in ("n2", "n1"):
        for table in overlay.tables:
            ec2.replace_route(
                RouteTableId=table,
                DestinationCidrBlock=overlay.destination,
                NetworkInterfaceId=lab.world.nodes[node].interface_id,
            )
        assert lab.world.holder("vip") == node


@pytest.mark.parametrize("kind", OF_ROUTES)
def test_one_that_is_not_there_is_noticed(
    lab: Lab, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    monkeypatch.setattr(lab.aws.faults, "set", MagicMock())
    with INJECTORS[kind](lab, "") as proof:
        assert eventually(proof)
