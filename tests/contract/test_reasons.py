"""The arbiter recognizes some of the agent's reasons by their words: both must use the same."""

from __future__ import annotations

from pathlib import Path

import pytest
from agent.observe.cib_files import EIP, NOT_HERE, Files
from agent.observe.cibs import cib, primitive, ran
from eip_arbiter.fleet.outages import LIFTED, MOVING_OFF, NO_RESOURCE

BAN = NOT_HERE.format("eip")
FAILED = {"n2": "fail-count-eip#start_0=INFINITY"}


@pytest.mark.parametrize(
    ("text", "recognized"),
    [
        (cib(primitive("db"), nodes={"n1": ran("db"), "n2": ""}), {"no resource"}),
        (cib(EIP, constraints=BAN.replace("avoid", "cli-ban-eip-on-n2")), {"moving off", "lifted"}),
        (cib(EIP, attributes={"n2": "standby=on"}), {"lifted"}),
        (cib(EIP, nodes={"n1": ran("eip"), "n2": ran("eip", rc=1)}, transient=FAILED), {"lifted"}),
        (cib(EIP, constraints=BAN), set()),
        (cib(EIP, options="maintenance-mode=true"), set()),
        (cib(primitive("eip", "target-role=Stopped")), set()),
    ],
    ids=["unknown", "banned by hand", "standby", "failed", "constraint", "maintenance", "disabled"],
)
def test_the_arbiter_recognizes_the_reasons_that_it_acts_on_and_no_others(
    tmp_path: Path, text: str, recognized: set[str]
) -> None:
    said = Files(tmp_path).ask(text)
    assert said.could_run is False
    found = {
        "no resource": said.why_not.startswith(NO_RESOURCE),
        "moving off": said.why_not.startswith(MOVING_OFF),
        "lifted": LIFTED.search(said.why_not),
    }
    assert {name for name, does in found.items() if does} == recognized, said.why_not
