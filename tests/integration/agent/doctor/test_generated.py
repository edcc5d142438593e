"""Whether the doctor's "could take over" is what Pacemaker says, over CIBs that nobody thought of.

The scheduler is asked a second time, in another way: by its text for people, which the product
never reads.
"""

from __future__ import annotations

import dataclasses
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from eip_agent.config import Settings
from eip_agent.pacemaker.cib import Cib
from eip_agent.tools.doctor.resources import chances_of, judge_chance
from needs import needed
from support.agent.fake_commands import FakeCommands
from support.agent.random_cibs import TWISTS, cib_of, drawn

pytestmark = pytest.mark.long

FIRST, DRAWS = int(os.environ.get("FIRST_DRAW", "0")), int(os.environ.get("DRAWS", "0"))
"""`make clusters` chooses them."""
OF_EVERY_KIND = (2, 21, 23, 25, 40, 41, 45, 48, 64, 79)
_TRANSITIONS = 4


def could_take_over(cib: Path, node: str, resource: str) -> str:
    """The level of the doctor's finding."""
    settings = dataclasses.replace(
        Settings(),
        node_name=node,
        resources=(resource,),
    )
    folder = cib.with_name(node)
    folder.mkdir()
    chance = chances_of(Cib.copy_live(settings, str(folder)), {})[resource]
    found = judge_chance(resource, chance, node, ())
    return "no" if f"{node} cannot take {resource} over" in found.found else found.level


def pacemaker_runs(cib: Path, node: str, members: list[str], parts: list[str]) -> bool | None:
    """By the text of `crm_simulate`, if all other members failed and the rest were quorate.

    None where Pacemaker itself comes to no end, with a transition that it calls invalid.
    """
    before, failing = cib, [f"--node-fail={name}" for name in members if name != node]
    for number in range(_TRANSITIONS):
        after = cib.with_name(f"then-{number}.xml")
        command = ["crm_simulate", "--simulate", "--quorum=1", *failing]
        files = [f"--xml-file={before}", f"--save-output={after}"]
        done = subprocess.run([*command, *files], capture_output=True, check=False, text=True)
        if done.returncode:
            assert "An invalid transition was produced" in done.stderr
            return None
        done_now, _, text = done.stdout.rpartition("Revised Cluster Status:")
        if number and "Resource action" not in done_now.rpartition("Executing")[2]:
            break
        before, failing = after, []
    return all(
        re.search(rf"\* {part}\s+\(\S+\):\s+Started {node}\b(?!.*FAILED)", text) for part in parts
    )


@pytest.mark.parametrize("seed", range(FIRST, FIRST + DRAWS) or OF_EVERY_KIND)
def test_the_doctors_verdict_is_the_schedulers(
    seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needed("crm_simulate", there=shutil.which("crm_simulate") is not None)
    monkeypatch.setenv("CIB_shadow_dir", str(tmp_path))
    FakeCommands(tmp_path, monkeypatch).install("corosync-quorumtool", "exit 1")
    draw, cib = drawn(seed), tmp_path / "cib.xml"
    cib.write_text(cib_of(draw))
    monkeypatch.setenv("CIB_file", str(cib))
    members = [f"n{i}" for i in range(1, draw.nodes + 1) if f"n{i}" not in draw.offline]
    # All of a group has to run, but for what is disabled and what follows that.
    parts = ["eip", "app"] if "group" in draw.twists else ["eip"]
    for node in members[:2]:
        said, runs = could_take_over(cib, node, "eip"), pacemaker_runs(cib, node, members, parts)
        expected = {None: ("warning",), False: ("no",)}.get(runs, ("ok", "failure", "warning"))
        assert said in expected, f"{draw.twists}, {node}; again: make clusters SEED={seed} DRAWS=1"


def test_the_usual_draws_have_every_twist() -> None:
    assert {twist for seed in OF_EVERY_KIND for twist in drawn(seed).twists} == set(TWISTS)
