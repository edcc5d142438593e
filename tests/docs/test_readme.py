"""Runs the README's forced failover with the real AWS CLI v2 against the AWS emulator."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from eip_contract.report import NodeState

from tests import ROOT
from tests.docs.pages import read_blocks
from tests.support.aws_cli import run_as_operator
from tests.support.cluster_driver import Cluster
from tests.support.invocations import Invocations
from tests.support.local_arbiter import LocalArbiter
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.world import World

pytestmark = pytest.mark.timeout(300)


def test_forced_failover_is_accepted_for_a_node_in_standby_mode(tmp_path: Path) -> None:
    (block,) = (block for block in read_blocks("../README.md") if "aws lambda invoke" in block.text)
    with AwsEmulator(ROOT / "template.yaml", work_dir=tmp_path, minute_seconds=0) as aws:
        world = World(aws, tmp_path / "web", cluster_id="web", node_names=["n1", "n2"])
        cluster = Cluster(aws, world, Invocations(aws), LocalArbiter(aws))
        cluster.settle_on_n1()
        # Only a forced failover may target a node in standby mode. The long report deadline gives
        # the AWS CLI time to start on a busy machine.
        cluster.send(
            cluster.stands_by(
                "n2", pacemaker_state=NodeState.STANDBY, next_report_within_ms=300_000
            )
        )

        output = run_as_operator(aws, block.text, home=tmp_path)

    # The AWS CLI prints the function's response, followed by the status of the invocation.
    response, _ = json.JSONDecoder().raw_decode(output)
    assert (response["outcome"], response.get("to")) == ("accepted", "n2"), output
