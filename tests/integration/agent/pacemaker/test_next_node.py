"""On which node the resource would be if the address's holder failed; remote nodes among them."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Mapping

import pytest
from eip_agent.state import Placement
from needs import needed
from support.agent.cibs import cib, clone, group, primitive, ran
from support.agent.offline_cluster import EIP, TOOLS, Files, votes

pytestmark = pytest.mark.long

MAJORITY = votes(1, 1, 1, quorum=2)
PREFERS = "".join(
    f"<rsc_location id='l{node}' rsc='eip' node='{node}' score='{score}'/>"
    for node, score in (("n1", 300), ("n3", 200), ("n2", 100))
)


def starting(name: str) -> str:
    """What a node's executor remembers of a start that is under way."""
    text = ran(name, rc=193).replace("transition-magic='0:193", "transition-magic='-1:193")
    return text.replace("op-status='0'", "op-status='-1'").replace("call-id='5'", "call-id='-1'")


@pytest.mark.parametrize("node", ["n1", "n2", "n3"])
def test_a_node_that_is_about_to_start_it_fails_as_well(files: Files, node: str) -> None:
    nodes = {"n1": starting("eip"), "n2": "", "n3": ""}
    text = cib(EIP, constraints=PREFERS, nodes=nodes)
    assert files.ask(text, node, quorum=MAJORITY).next_node == "n3"
    assert files.ask(text, node, quorum=MAJORITY, holder="n1").next_node == "n3"


def test_a_node_on_which_it_is_blocked_fails_as_well(files: Files) -> None:
    stop_failed = {"n1": ran("eip", task="stop", rc=1), "n2": ""}
    text = cib(EIP, nodes=stop_failed, transient={"n1": "fail-count-eip#stop_0=INFINITY"})
    assert files.ask(text) == Placement(could_run=True, next_node="n2")


BOTH = {"n1": ran("eip"), "n2": ran("eip")}
ON_BOTH = {
    "blocked": cib(primitive("eip", "multiple-active=block"), nodes=BOTH),
    "a clone": cib(clone(EIP), nodes=BOTH),
}


@pytest.mark.parametrize("kind", ON_BOTH)
def test_of_what_runs_on_both_the_holder_alone_fails(files: Files, kind: str) -> None:
    for holder, other in (("n1", "n2"), ("n2", "n1")):
        for node in ("n1", "n2"):
            assert files.ask(ON_BOTH[kind], node, holder=holder).next_node == other
    unknown = files.ask(ON_BOTH[kind])
    assert unknown.next_node is None
    if unknown.could_run:
        why = "it is on n1 and n2, and which of them holds the address is not known"
        assert unknown.reason == why


def test_the_holder_fails_wherever_the_resource_is(files: Files) -> None:
    three: Mapping[str, str] = {"n1": ran("eip"), "n2": "", "n3": ""}
    text = cib(EIP, constraints=PREFERS, nodes=three)
    assert files.ask(text, quorum=MAJORITY, holder="n3").next_node == "n1"
    # One that Pacemaker does not know, or has lost already, cannot fail.
    assert files.ask(text, quorum=MAJORITY, holder="i-0123").next_node == "n3"
    lost = text.replace("in_ccm='true' crmd='online'", "in_ccm='false' crmd='offline'", 1)
    found = files.ask(lost, quorum=votes(1, 1, quorum=2, first=2), holder="n1")
    assert found.next_node == "n3"


CONNECTION = (
    "<primitive id='r1' class='ocf' provider='pacemaker' type='remote'>"
    "<instance_attributes id='ri'><nvpair id='ri1' name='server' value='10.0.0.9'/>"
    "</instance_attributes></primitive>"
)
MACHINE = (
    "<primitive id='vm' class='ocf' provider='heartbeat' type='VirtualDomain'>"
    "<meta_attributes id='vmm'><nvpair id='vmm1' name='remote-node' value='r1'/></meta_attributes>"
    "</primitive>"
)


def with_remote(nodes: Mapping[str, str], *, on: str, resource: str = EIP, more: str = "") -> str:
    """A cluster with the remote node r1, whose connection is on one of its nodes."""
    connected = {**nodes, on: nodes[on] + ran("r1", kind="remote")}
    text = cib(resource + CONNECTION, nodes=connected, constraints=more)
    state = (
        "<node_state id='r1' uname='r1' remote_node='true' in_ccm='true' crmd='online'"
        " join='member' node_fenced='0'><lrm id='r1'><lrm_resources/></lrm></node_state>"
    )
    text = text.replace("</nodes>", "<node id='r1' uname='r1' type='remote'/></nodes>")
    return text.replace("</status>", f"{state}</status>")


NOT_REMOTE = "<rsc_location id='nr' rsc='eip' node='r1' score='-INFINITY'/>"
TWO = {"n1": ran("eip"), "n2": ""}


@pytest.mark.parametrize("on", ["n1", "n2"])
def test_a_remote_node_that_pacemaker_would_take_is_named(files: Files, on: str) -> None:
    text = with_remote(TWO, on=on)
    assert files.ask(text) == Placement(could_run=True, next_node="r1")
    kept_off = with_remote(TWO, on=on, more=NOT_REMOTE)
    assert files.ask(kept_off) == Placement(could_run=True, next_node="n2")


def test_a_remote_node_takes_no_part_in_whether_this_one_could(files: Files) -> None:
    three = {"n1": ran("eip"), "n2": "", "n3": ""}
    for node in ("n2", "n3"):
        found = files.ask(with_remote(three, on="n3"), node, quorum=MAJORITY)
        assert found == Placement(could_run=True, next_node="n2")


def test_a_guest_node_is_a_remote_one(files: Files) -> None:
    machine = ran("vm", kind="VirtualDomain").replace("'pacemaker'", "'heartbeat'")
    nodes = {"n1": ran("eip") + machine, "n2": ""}
    found = files.ask(cib(EIP + MACHINE, nodes=nodes))
    assert (found.could_run, found.next_node) == (True, "r1")


def test_what_runs_in_a_bundle_is_not_sent_away_from_it(files: Files) -> None:
    """Its replicas are guest nodes, too, but none beside those on which they run."""
    bundle = (
        "<bundle id='b'><docker image='x' replicas='1'/>"
        "<network control-port='3121' ip-range-start='10.0.0.50'/>"
        "<primitive id='web' class='ocf' provider='pacemaker' type='Dummy'/></bundle>"
    )
    text = running(files, cib(bundle, nodes={"n1": "", "n2": ""}))
    assert "uname='b-0'" in text or 'uname="b-0"' in text
    for resource in ("b", "web"):
        found = files.ask(text, resource=resource)
        assert found == Placement(could_run=True, next_node="n2")


def running(files: Files, text: str) -> str:
    """The cluster once Pacemaker has started everything."""
    for tool in TOOLS:
        needed(tool, there=shutil.which(tool) is not None)
    path = files.folder / "running.xml"
    path.write_text(text)
    for _ in range(3):
        files_of = [f"--xml-file={path}", f"--save-output={path}"]
        command = ["crm_simulate", "--simulate", "--quorum=true", *files_of]
        environment = {**os.environ, "CIB_shadow_dir": str(files.scratch)}
        subprocess.run(command, env=environment, check=True, stdout=subprocess.DEVNULL)
    return path.read_text()


def test_a_whole_group_moves_on_from_where_a_part_of_it_is(files: Files) -> None:
    text = cib(group(EIP, primitive("app")), nodes={"n1": ran("eip") + starting("app"), "n2": ""})
    assert files.ask(text, resource="web").next_node == "n2"


def test_what_keeps_away_from_another_resource_needs_no_node_to_itself(files: Files) -> None:
    """No node could run both alone, but a failover leaves two nodes."""
    apart = "<rsc_colocation id='c' rsc='eip' with-rsc='app' score='-INFINITY'/>"
    stays = "<rsc_location id='l' rsc='app' node='n2' score='INFINITY'/>"
    nodes = {"n1": ran("eip"), "n2": ran("app"), "n3": ""}
    text = cib(EIP + primitive("app"), nodes=nodes, constraints=apart + stays)
    could = [files.ask(text, node, quorum=MAJORITY, holder="n1").could_run for node in nodes]
    assert could == [True, False, True]
