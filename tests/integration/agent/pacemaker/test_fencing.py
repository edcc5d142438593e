"""Whether what is left could fence the node that fails: until then Pacemaker starts nothing."""

from __future__ import annotations

import pytest
from eip_agent.state import Placement
from eip_contract.report import ReasonCode
from support.agent.cibs import cib, primitive, ran
from support.agent.offline_cluster import EIP, FENCING, Files, votes

pytestmark = pytest.mark.long


def device(hosts: str = "n1 n2", meta: str = "", name: str = "fence") -> str:
    """A fencing device; without hosts it has to be asked whom it fences."""
    text = primitive(name, meta).replace("class='ocf' provider='pacemaker'", "class='stonith'")
    parameter = f"<nvpair id='{name}-h' name='pcmk_host_list' value='{hosts}'/>" if hosts else ""
    inside = f"<instance_attributes id='{name}-i'>{parameter}</instance_attributes><operations>"
    return text.replace("type='Dummy'", "type='fence_dummy'").replace("<operations>", inside)


def failed(name: str = "fence") -> str:
    history = ran(name, rc=1, kind="fence_dummy")
    return history.replace("class='ocf' provider='pacemaker'", "class='stonith'")


FAILED = dict.fromkeys(("n1", "n2"), "fail-count-fence#start_0=INFINITY")
BANNED = "<rsc_location id='l' rsc='fence' node='n2' score='-INFINITY'/>"
WATCHDOG = f"{FENCING} have-watchdog=true stonith-watchdog-timeout=10"
THREE = {"n1": ran("eip"), "n2": "", "n3": ""}
LEVELS = (
    "<fencing-topology><fencing-level id='l1' target='n1' index='1' devices='fence,other'/>"
    "{}</fencing-topology></configuration>"
)

CANNOT = {
    "the only device is disabled": (
        cib(EIP + device(meta="target-role=Stopped"), options=FENCING),
        "",
    ),
    "its only device may not run on what is left": (
        cib(EIP + device(), options=FENCING, constraints=BANNED),
        "",
    ),
    "the device failed on both nodes": (
        cib(
            EIP + device(),
            options=FENCING,
            nodes={"n1": ran("eip") + failed(), "n2": failed()},
            transient=FAILED,
        ),
        "fence",
    ),
    "the device is for the other node only": (cib(EIP + device("n2"), options=FENCING), ""),
    "a part of the only level is missing": (
        cib(EIP + device(), options=FENCING).replace("</configuration>", LEVELS.format("")),
        "fence",
    ),
    "the same for all nodes by a pattern": (
        cib(EIP + device(), options=FENCING).replace(
            "</configuration>", LEVELS.format("").replace("target='n1'", "target-pattern='^n[0-9]'")
        ),
        "fence",
    ),
    "the same by an attribute of the node": (
        cib(EIP + device(), options=FENCING, attributes={"n1": "rack=a", "n2": "rack=a"}).replace(
            "</configuration>",
            LEVELS.format("").replace("target='n1'", "target-attribute='rack' target-value='a'"),
        ),
        "fence",
    ),
    "the watchdog is there, and is not waited for": (
        cib(EIP, options=f"{FENCING} have-watchdog=true stonith-watchdog-timeout=0"),
        "",
    ),
}


@pytest.mark.parametrize("kind", CANNOT)
@pytest.mark.parametrize("node", ["n1", "n2"])
def test_nothing_would_fence_the_node(files: Files, kind: str, node: str) -> None:
    text, fencer = CANNOT[kind]
    found = files.ask(text, node, fencer=fencer)
    assert found.next_node == ""


@pytest.mark.parametrize("kind", list(CANNOT)[:5])
def test_it_is_said_whom_nothing_could_fence(files: Files, kind: str) -> None:
    text, fencer = CANNOT[kind]
    assert "could fence n1" in files.ask(text, fencer=fencer).reason


CAN = {
    "the watchdog": (cib(EIP, options=WATCHDOG), ""),
    "the watchdog, as the device has failed": (
        cib(EIP + device(meta="target-role=Stopped"), options=WATCHDOG),
        "",
    ),
    "all of the second level": (
        cib(EIP + device(), options=FENCING).replace(
            "</configuration>",
            LEVELS.format("<fencing-level id='l2' target='n1' index='2' devices='fence'/>"),
        ),
        "fence",
    ),
}


@pytest.mark.parametrize("kind", CAN)
def test_the_node_would_be_fenced(files: Files, kind: str) -> None:
    text, fencer = CAN[kind]
    assert files.ask(text, fencer=fencer) == Placement(could_run=True, next_node="n2")


def test_a_device_that_fails_to_start_for_ever_is_no_yes(files: Files) -> None:
    text = cib(
        EIP + device(),
        options=f"{FENCING} start-failure-is-fatal=false",
        nodes={"n1": ran("eip") + failed(), "n2": failed()},
        transient={node: text.replace("=INFINITY", "=57") for node, text in FAILED.items()},
    )
    why = "a start or promotion of fence failed on n1 (fail count 57), and it is tried again"
    assert files.ask(text) == Placement(
        could_run=True, next_node=None, reason=why, reason_code=ReasonCode.START_RETRYING
    )


def test_a_fencer_that_cannot_be_asked_is_no_yes(files: Files) -> None:
    found = files.ask(cib(EIP + device(), options=FENCING), fencer=None)
    assert (found.could_run, found.next_node) == (True, None)
    assert "whether n1 can be fenced is not known: stonith_admin: exit status 1" in found.reason


def test_without_fencing_nobody_asks_the_fencer(files: Files) -> None:
    assert files.ask(cib(EIP + device()), fencer=None) == Placement(could_run=True, next_node="n2")


def test_the_node_that_fails_cannot_fence_itself(files: Files) -> None:
    """Its own fencer has no device for it, as is often meant; what runs elsewhere says whom."""
    avoids = "<rsc_location id='l' rsc='fence' node='n1' score='-INFINITY'/>"
    text = cib(EIP + device(), options=FENCING, constraints=avoids)
    assert files.ask(text, "n1", fencer="") == Placement(could_run=True, next_node="n2")
    asked = cib(EIP + device(""), options=FENCING, constraints=avoids)
    found = files.ask(asked, "n1", fencer="")
    assert (found.next_node, found.reason) == (
        None,
        "whether fence can fence n1 is for another node to say",
    )
    assert files.ask(asked, "n1", fencer="fence").next_node == "n2"


def test_another_node_may_fence_it(files: Files) -> None:
    not_here = "<rsc_location id='l' rsc='fence' node='n2' score='-INFINITY'/>"
    text = cib(EIP + device(), options=FENCING, constraints=not_here, nodes=THREE)
    found = files.ask(text, "n2", fencer="", quorum=votes(1, 1, 1, quorum=2))
    assert found.next_node in ("n2", "n3")


def test_a_fencing_that_is_due_and_cannot_be_done_holds_everything_back(files: Files) -> None:
    """The holder is lost already: Pacemaker waits for its fencing, and nobody serves."""
    text = cib(EIP + device(meta="target-role=Stopped"), options=FENCING)
    lost = text.replace(
        "id='1' uname='n1' in_ccm='true' crmd='online'",
        "id='1' uname='n1' in_ccm='false' crmd='offline'",
    )
    assert lost != text
    found = files.ask(lost, fencer="")
    assert (found.next_node, "fence n1" in found.reason) == ("", True)
