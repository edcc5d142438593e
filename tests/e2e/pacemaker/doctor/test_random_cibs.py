"""Compares the doctor's failover prediction with Pacemaker's scheduler on random CIBs.

The expected result comes from the text output of `crm_simulate`. The agent never parses that
output, so the two results are independent. For a longer run, set the environment variable CIB_SEEDS
to the number of CIBs, and optionally CIB_FIRST_SEED.
"""

from __future__ import annotations

import dataclasses
import os
import re
import subprocess
from pathlib import Path

import pytest
from eip_agent.config import Settings
from eip_agent.pacemaker.cib import Cib
from eip_agent.tools.doctor.resource_checks import check_placement, try_predict_placements

from tests.support.agent.fake_commands import FakeCommands
from tests.support.agent.offline_cluster import install_node_files
from tests.support.agent.random_cibs import VARIATIONS, generate_cluster, render_cib

pytestmark = pytest.mark.nightly

FIRST_SEED = int(os.environ.get("CIB_FIRST_SEED", "0"))
SEED_COUNT = int(os.environ.get("CIB_SEEDS", "0"))
DEFAULT_SEEDS = (2, 21, 23, 25, 40, 41, 45, 48, 64, 79)
_MAX_TRANSITIONS = 4


def get_doctor_prediction(cib: Path, node: str, resource: str) -> str:
    """Return "no" if the doctor predicts that the node cannot take over, or else the level."""
    settings = dataclasses.replace(
        Settings(),
        node_name=node,
        resources=(resource,),
    )
    directory = cib.with_name(node)
    directory.mkdir()
    placement = try_predict_placements(Cib.copy_live(settings, str(directory)), {})[resource]
    finding = check_placement(resource, placement, node, ())
    return "no" if f"{node} cannot take over {resource}" in finding.message else finding.level


def simulate_takeover(
    cib: Path, node: str, members: list[str], resources: list[str]
) -> bool | None:
    """Return True if the resources would run on `node`, with quorum, after all other nodes fail.

    Return None if Pacemaker produces an invalid transition.
    """
    before, failing = cib, [f"--node-fail={name}" for name in members if name != node]
    for number in range(_MAX_TRANSITIONS):
        after = cib.with_name(f"then-{number}.xml")
        command = ["crm_simulate", "--simulate", "--quorum=1", *failing]
        files = [f"--xml-file={before}", f"--save-output={after}"]
        result = subprocess.run([*command, *files], capture_output=True, check=False, text=True)
        if result.returncode:
            assert "An invalid transition was produced" in result.stderr
            return None
        actions, _, text = result.stdout.rpartition("Revised Cluster Status:")
        if number and "Resource action" not in actions.rpartition("Executing")[2]:
            break
        before, failing = after, []
    return all(
        re.search(rf"\* {resource}\s+\(\S+\):\s+Started {node}\b(?!.*FAILED)", text)
        for resource in resources
    )


@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + SEED_COUNT) or DEFAULT_SEEDS)
def test_doctor_prediction_matches_the_scheduler(
    seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CIB_shadow_dir", str(tmp_path))
    install_node_files(tmp_path, monkeypatch)
    FakeCommands(tmp_path, monkeypatch).install("corosync-quorumtool", "exit 1")
    cluster, cib = generate_cluster(seed), tmp_path / "cib.xml"
    cib.write_text(render_cib(cluster))
    monkeypatch.setenv("CIB_file", str(cib))
    members = [f"n{i}" for i in range(1, cluster.nodes + 1) if f"n{i}" not in cluster.offline]
    # Every group member must run, except for a disabled member and the members after it.
    resources = ["eip", "app"] if "add_group" in cluster.variations else ["eip"]
    for node in members[:2]:
        prediction, runs = (
            get_doctor_prediction(cib, node, "eip"),
            simulate_takeover(cib, node, members, resources),
        )
        expected = {None: ("warning",), False: ("no",)}.get(runs, ("ok", "failure", "warning"))
        assert prediction in expected, (
            f"{cluster.variations}, {node}. To reproduce, set CIB_FIRST_SEED={seed} CIB_SEEDS=1."
        )


def test_default_seeds_cover_every_variation() -> None:
    assert {
        variation for seed in DEFAULT_SEEDS for variation in generate_cluster(seed).variations
    } == set(VARIATIONS)
