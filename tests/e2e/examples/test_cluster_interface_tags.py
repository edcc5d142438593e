"""Tests the example cluster whether or not its launch template tags the network interfaces."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests import ROOT
from tests.e2e.examples.example_cluster import ExampleCluster
from tools.lab.emulator.assumptions import INSTANT
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.offerings import not_offered


@pytest.mark.parametrize(
    ("tagged", "tag_required"),
    [(False, False), (True, False), (True, True)],
    ids=["untagged", "tagged", "tagged-and-needed"],
)
def test_switchover_works_with_tagged_or_untagged_interfaces(
    tmp_path: Path, tagged: bool, tag_required: bool
) -> None:
    with AwsEmulator(
        ROOT / "template.yaml", work_dir=tmp_path, minute_seconds=0, latencies=INSTANT
    ) as aws:
        aws.assumptions.launch_template_tags_interfaces = tagged
        aws.assumptions.by_instance_checks_interface = tag_required
        # Also cover a region in which one zone does not offer the instance type.
        with not_offered("t4g.micro", "eu-central-1b"):
            # With the fallback, the stack always tags the interfaces.
            example = ExampleCluster(aws, tmp_path, Fallback="no")
        ids = [node.interface_id for node in example.world.nodes.values()]
        response = aws.client("ec2").describe_network_interfaces(NetworkInterfaceIds=ids)
        assert [bool(each.get("TagSet")) for each in response["NetworkInterfaces"]] == [tagged] * 2
        example.assert_switchover_works()
