"""Tests that the example cluster tags its network interfaces for the arbiter."""

from __future__ import annotations

from pathlib import Path

from tests import ROOT
from tests.examples.example_cluster import ExampleCluster
from tools.lab.emulator.assumptions import INSTANT
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.offerings import not_offered


def test_switchover_works_if_iam_also_checks_the_interface(tmp_path: Path) -> None:
    with AwsEmulator(
        ROOT / "template.yaml", work_dir=tmp_path, minute_seconds=0, latencies=INSTANT
    ) as aws:
        aws.assumptions.by_instance_checks_interface = True
        # Also cover a region in which one zone does not offer the instance type.
        with not_offered("t4g.micro", "eu-central-1b"):
            example = ExampleCluster(aws, tmp_path, Fallback="no")
        example.assert_switchover_works()
