"""Resources that own addresses, and what goes with them, as Pacemaker's real tools see them."""

from __future__ import annotations

import pytest
from support.agent.doctor_cibs import (
    DEFAULTS,
    IN_GROUP,
    MONITOR,
    START,
    UNMANAGED,
    dummy,
    meta,
    ours,
    whole,
)
from support.agent.doctor_runner import Doctored, lines

pytestmark = pytest.mark.long

OP_DEFAULTS = (
    "<op_defaults><meta_attributes id='{0}'><rule id='{0}-r' boolean-op='and' score='INFINITY'>"
    "<op_expression id='{0}-e' name='{1}'/></rule><nvpair id='{0}-t' name='timeout' value='{2}'/>"
    "</meta_attributes></op_defaults>"
)
NO_TIMEOUT = START.replace(" timeout='60s'", "") + MONITOR


@pytest.mark.parametrize(
    ("operations", "defaults", "level", "says"),
    [
        (NO_TIMEOUT, OP_DEFAULTS.format("o", "monitor", "5s"), "warning", "timeout is 20s"),
        (NO_TIMEOUT, OP_DEFAULTS.format("o", "start", "5s"), "failure", "timeout is 5s"),
        (NO_TIMEOUT, OP_DEFAULTS.format("o", "start", "2min"), "ok", "timeout 120s"),
        (MONITOR, "", "warning", "timeout is 20s"),
        (START.replace("60s", "1min") + MONITOR, "", "ok", "timeout 60s"),
        (START.replace("60s", "PT1M") + MONITOR, "", "warning", "timeout is 20s"),
        (START.replace("60s", "19000ms") + MONITOR, "", "failure", "timeout is 19s"),
        (START, "", "warning", "monitor's interval is not set"),
        (START + MONITOR.replace("10s", "5min"), "", "warning", "interval is 300s"),
    ],
)
def test_operations_are_those_that_the_scheduler_gives_out(
    doctored: Doctored, operations: str, defaults: str, level: str, says: str
) -> None:
    found = doctored.finds(whole(ours(operations=operations), defaults=defaults))
    assert level in [f.level for f in found if f.check == "Resource eip" and says in f.found]


def test_a_start_that_waits_for_a_promotion_is_found_in_a_later_transition(
    doctored: Doctored,
) -> None:
    order = "<rsc_order id='o' first='db' then='eip'/>"
    found = doctored.finds(
        whole(ours() + dummy("db"), constraints=order, nodes={"n1": "", "n2": ""})
    )
    assert [f for f in found if f.check == "Resource eip" and "start timeout 60s" in f.found]


def test_start_failures_that_are_not_fatal(doctored: Doctored) -> None:
    said = lines(doctored.finds(whole(options="start-failure-is-fatal=false")))
    assert "tried for ever" in said


CLONE = "<clone id='web-clone'>{}{}</clone>"
BUNDLE = (
    "<bundle id='b'><docker image='x' replicas='{}' {}/><network control-port='3121'/>"
    "<primitive id='web' class='ocf' provider='pacemaker' type='Dummy'/></bundle>"
)


@pytest.mark.parametrize(
    ("resources", "watched", "warned"),
    [
        (CLONE.format("", dummy("web")), "web", True),
        (CLONE.format("", dummy("web")), "web-clone", True),
        (CLONE.format("", f"<group id='g'>{dummy('web')}{dummy('x')}</group>"), "g", True),
        (CLONE.format(meta("c", "clone-max=2"), dummy("web")), "web", True),
        (CLONE.format(meta("c", "globally-unique=true"), dummy("web")), "web", True),
        (CLONE.format(meta("c", "promotable=true promoted-max=2"), dummy("web")), "web", True),
        (CLONE.format(meta("c", "promotable=true"), dummy("web")), "web", False),
        (CLONE.format(meta("c", "clone-max=1"), dummy("web")), "web", False),
        (BUNDLE.format(2, ""), "b", True),
        (BUNDLE.format(2, ""), "web", True),
        (BUNDLE.format(1, ""), "b", False),
        (BUNDLE.format(2, "promoted-max='1'"), "web", False),
    ],
)
def test_what_runs_on_several_nodes_at_once_owns_no_address(
    doctored: Doctored, resources: str, watched: str, warned: bool
) -> None:
    found = doctored.finds(whole(resources, nodes={"n1": "", "n2": ""}), resources=watched)
    said = [f for f in found if "several nodes at once" in f.found]
    assert [f.level for f in said] == ["warning"] * warned


AWSEIP = "class='ocf' provider='heartbeat' type='awseip'"
RIVALS = {
    "by a template": f"<template id='t' {AWSEIP}/><primitive id='old' template='t'/>",
    "plain": f"<primitive id='old' {AWSEIP}/>",
    "in a clone": f"<clone id='c'><group id='g'><primitive id='old' {AWSEIP}/></group></clone>",
}


@pytest.mark.parametrize("case", RIVALS)
def test_another_agent_that_moves_addresses(doctored: Doctored, case: str) -> None:
    said = lines(doctored.finds(whole(ours() + RIVALS[case])))
    assert "failure: Other agents: old is a ocf:heartbeat:awseip" in said
    unused = f"<template id='t' {AWSEIP}/>"
    assert "Other agents" not in lines(doctored.finds(whole(ours() + unused)))


def test_our_resource_by_a_template_is_known_as_ours(doctored: Doctored) -> None:
    template = (
        ours().replace("<primitive id='eip'", "<template id='t'").replace("primitive>", "template>")
    )
    found = doctored.finds(whole(template + "<primitive id='eip' template='t'/>"))
    assert [f.level for f in found if f.check == "Resource eip"] == ["ok"]


def test_meta_attributes_are_those_in_force(doctored: Doctored) -> None:
    group = f"<group id='web'>{meta('web', 'resource-stickiness=100')}{ours()}</group>"
    for watched in ("eip", "web"):
        text = whole(group).replace(DEFAULTS, "")
        assert "stickiness" not in lines(doctored.finds(text, resources=watched))
    assert "stickiness is 0" in lines(doctored.finds(whole().replace(DEFAULTS, "")))
    two = UNMANAGED.replace("maintenance", "failure-timeout").replace("true", "60s")
    assert "stickiness" not in lines(doctored.finds(whole().replace(DEFAULTS, two)))


def test_what_runs_with_the_address_must_not_be_restarted_with_it(doctored: Doctored) -> None:
    text = whole(f"<group id='web'>{ours()}{dummy('app', 'x=y')}</group>")
    for watched in ("eip", "web"):
        said = lines(doctored.finds(text, resources=watched))
        assert "warning: Resource app: when a node returns that still runs it" in said
    assert "restarts the good copy" not in lines(doctored.finds(whole(IN_GROUP)))
    by_default = IN_GROUP.replace("stop_unexpected", "stop_start")
    for version, told in (("2.1.3-x", True), ("2.1.2-x", False)):
        found = lines(doctored.finds(whole(by_default, options=f"dc-version={version}")))
        assert ("restarts the good copy" in found) is told, "only what Pacemaker knows is asked for"


def test_a_watched_resource_that_pacemaker_does_not_know(doctored: Doctored) -> None:
    said = lines(doctored.finds(whole(), resources="web"))
    assert "failure: Resource web: the agent watches it, but Pacemaker does not know it" in said
