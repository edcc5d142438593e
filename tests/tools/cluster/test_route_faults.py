"""The injectors of route table faults take effect, clean up, and detect if they had no effect."""

from __future__ import annotations

from collections.abc import Iterator
from unittest.mock import MagicMock

import pytest

from tests import ROOT
from tests.cluster.harness.faults import INJECTORS
from tests.cluster.harness.plans import ROUTE_FAULTS
from tests.support.agent.fake_node import wait_until
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.world import World
from tools.lab.environment import Environment

pytestmark = pytest.mark.parametrize("kind", ROUTE_FAULTS)


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Environment]:
    """Start a lab without a cluster, because these faults affect only EC2."""
    folder, template = tmp_path_factory.mktemp("aws"), "tests/tools/emulator/example/template.yaml"
    with AwsEmulator(ROOT / template, work_dir=folder, stack_name="example") as aws:
        world = World(aws, folder / "metadata", resources=(), overlays={"vip": "10.99.0.10"})
        yield Environment(MagicMock(), aws, world, [])


def test_fault_takes_effect_and_routes_work_afterward(lab: Environment, kind: str) -> None:
    with INJECTORS[kind](lab, "") as verify:
        assert verify() == ""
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


def test_verifier_reports_a_fault_that_had_no_effect(
    lab: Environment, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    monkeypatch.setattr(lab.aws.faults, "set", MagicMock())
    with INJECTORS[kind](lab, "") as verify:
        wait_until(verify, "the verifier returns an error")
