"""The address follows the active node, whatever CloudFormation does with the tags of interfaces."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.integration.examples.example_cluster import ROOT, claim, deployed, say
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.offerings import not_offered


@pytest.mark.parametrize(
    ("tagged", "checked"),
    [(False, False), (True, False), (True, True)],
    ids=["untagged", "tagged", "tagged-and-needed"],
)
def test_the_address_follows_the_active_node_in_a_region_with_a_poor_zone(
    tmp_path: Path, tagged: bool, checked: bool
) -> None:
    with AwsEmulator(ROOT / "template.yaml", work_dir=tmp_path, minute_seconds=0) as aws:
        aws.assumptions.launch_template_tags_interfaces = tagged
        aws.assumptions.by_instance_checks_interface = checked
        with not_offered("t4g.micro", "eu-central-1b"):
            classic = deployed(aws, tmp_path)
        ids = [node.interface_id for node in classic.world.nodes.values()]
        found = aws.client("ec2").describe_network_interfaces(NetworkInterfaceIds=ids)
        assert [bool(each.get("TagSet")) for each in found["NetworkInterfaces"]] == [tagged] * 2
        say(classic, "n2", public_ips=())
        claim(classic, "n1", lambda: classic.world.holder() == "n1", "the address is on n1")
        ip = classic.stack.outputs["PublicAddress"]
        say(classic, "n1", state="stopped", public_ips=(ip,), cause="release")
        claim(classic, "n2", lambda: classic.world.holder() == "n2", "the address is on n2")
