"""Fencing and quorum policy as Pacemaker's real tools resolve them."""

from __future__ import annotations

import shutil

import pytest
from eip_agent.tools.doctor.findings import worst
from support.agent.doctor_cibs import ours, whole
from support.agent.doctor_runner import Doctored, lines

pytestmark = pytest.mark.long


def options(text: str, *sets: str) -> str:
    """The cluster with more property sets; each is its id, score and options."""
    more = ""
    for line in sets:
        name, score, *pairs = line.split()
        inner = "".join(
            f"<nvpair id='{name}-{i}' name='{p.split('=')[0]}' value='{p.split('=')[1]}'/>"
            for i, p in enumerate(pairs)
        )
        more += f"<cluster_property_set id='{name}' score='{score}'>{inner}</cluster_property_set>"
    return text.replace("<crm_config>", f"<crm_config>{more}")


DEVICE = "<primitive id='fence' template='ft'/>"
DISABLED = (
    "<primitive id='fence' class='stonith' type='fence_dummy'><meta_attributes id='fm'>"
    "<nvpair id='fm1' name='target-role' value='Stopped'/></meta_attributes></primitive>"
)
DEVICES = "<template id='ft' class='stonith' type='fence_dummy'/>" + DEVICE

FENCING = {
    "none": (whole(), "note"),
    "a set of another's before": (options(whole(), "repl 0 db_REPL_INFO=n1"), "note"),
    "a set that ranks lower": (options(whole(), "low -1 stonith-enabled=true"), "note"),
    "no device": (whole(options="stonith-enabled=true"), "failure"),
    "by default, no device": (
        whole().replace("name='stonith-enabled' value='false'", "name='x' value='y'"),
        "failure",
    ),
    "the newer name on a Pacemaker that does not know it": (
        whole(options="stonith-enabled=true fencing-enabled=false"),
        "failure",
    ),
    "the watchdog alone": (
        whole(options="stonith-enabled=true have-watchdog=true stonith-watchdog-timeout=10"),
        "ok",
    ),
    "a device by a template": (whole(ours() + DEVICES, options="stonith-enabled=true"), "ok"),
    "a device that is disabled": (
        whole(ours() + DISABLED, options="stonith-enabled=true"),
        "failure",
    ),
}


@pytest.mark.parametrize("case", FENCING)
def test_fencing_is_what_pacemaker_takes_for_it(doctored: Doctored, case: str) -> None:
    text, level = FENCING[case]
    found = [f for f in doctored.finds(text) if f.check == "Pacemaker fencing"]
    assert [f.level for f in found] == [level]
    if case == "a device that is disabled":
        assert found[0].found.startswith("nothing could fence n1: no fencing device would run")
    elif level == "failure":
        assert "Pacemaker starts nothing" in found[0].found


FENCES = ("Pacemaker fencing", "Failover of eip")


@pytest.mark.parametrize(
    ("fencer", "level", "failover"), [("fence", "ok", "ok"), ("", "failure", "failure")]
)
def test_a_device_that_fences_nobody_is_no_fencing(
    doctored: Doctored, fencer: str, level: str, failover: str
) -> None:
    """Pacemaker has no complaint; the other node's loss would be waited for, for ever."""
    doctored.fencer(fencer)
    text = whole(ours() + DEVICES, options="stonith-enabled=true")
    found = doctored.finds(text)
    worst_of = {check: worst(f for f in found if f.check == check) for check in FENCES}
    assert worst_of == {FENCES[0]: level, FENCES[1]: failover}


def test_a_fencer_that_cannot_be_asked_is_only_a_warning(doctored: Doctored) -> None:
    text = whole(ours() + DEVICES, options="stonith-enabled=true")
    doctored.commands.hide("stonith_admin")
    said = lines(doctored.finds(text))
    assert "warning: Pacemaker fencing: whether n1 can be fenced is not known" in said


def test_a_pacemaker_that_shows_the_newer_name_is_taken_by_it(doctored: Doctored) -> None:
    """As 3.0.2 and later print it, whatever the former name says."""
    newer = 's/stonith-enabled="true"/fencing-enabled="false" &/'
    doctored.commands.install("crm_mon", f"{shutil.which('crm_mon')} \"$@\" | sed '{newer}'")
    text = whole(options="stonith-enabled=true fencing-enabled=false")
    found = [f for f in doctored.finds(text) if f.check == "Pacemaker fencing"]
    assert [f.level for f in found] == ["note"]


def test_the_quorum_policy_is_the_one_in_force(doctored: Doctored) -> None:
    text = options(whole(options="no-quorum-policy=ignore"), "a 9 no-quorum-policy=freeze")
    said = {f.check: f.found for f in doctored.finds(text)}
    assert said["Pacemaker quorum policy"] == "no-quorum-policy is ignore"
    text = options(whole(), "a 1 no-quorum-policy=stop", "b 9 no-quorum-policy=freeze")
    said = {f.check: f.found for f in doctored.finds(text)}
    assert said["Pacemaker quorum policy"] == "no-quorum-policy is freeze"
