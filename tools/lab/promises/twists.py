"""What people do to their clusters, each by Pacemaker's own commands.

Nothing here knows what Pacemaker makes of it. What is in the CIB's configuration is put back by the
round with the whole of it; for all else a twist leaves its own way back.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from tools.lab.environment import start_agent
from tools.lab.promises.scene import DUMMY, PART, Scene

_CLONE_OF = "each"
_FAILED = "1000000"
FENCE_AGENT = "/usr/sbin/fence_lab"
_FENCES = """#!/bin/sh
# A fence agent that always says that it has fenced.
while read -r line; do case $line in action=*) action=${line#action=} ;; esac; done
[ "$action" = metadata ] && cat <<END
<?xml version="1.0"?>
<resource-agent name="fence_lab" shortdesc="lab"><longdesc>lab</longdesc>
<parameters><parameter name="action"><content type="string"/></parameter>
<parameter name="plug"><content type="string"/></parameter></parameters>
<actions><action name="on"/><action name="off"/><action name="reboot"/><action name="monitor"/>
<action name="list"/><action name="status"/><action name="metadata"/></actions></resource-agent>
END
exit 0
"""
NOFAILOVER = "eip-arbiter:nofailover"


def nothing(scene: Scene) -> None:
    """The cluster is as documented."""


def ban(scene: Scene) -> None:
    """A standby may not run it."""
    scene.location(f"node='{scene.standby}' score='-INFINITY'/>")


def ban_of_a_part(scene: Scene) -> None:
    """A standby may not run one of its group."""
    part = scene.chance.choice([PART, scene.kind.resource])
    scene.location(f"node='{scene.standby}' score='-INFINITY'/>", part)


def preference(scene: Scene) -> None:
    """A node is preferred, a little or with all that there is."""
    node = scene.chance.choice([scene.holder, scene.standby])
    scene.location(f"node='{node}' score='{scene.chance.choice(['100', 'INFINITY'])}'/>")


def reluctance(scene: Scene) -> None:
    """A standby is disliked, which Pacemaker takes for a no."""
    scene.location(f"node='{scene.standby}' score='-50'/>")


def rule_by_attribute(scene: Scene) -> None:
    """Nodes of one site may not run it."""
    for node in scene.cluster.nodes:
        scene.attribute(node, "site", scene.chance.choice("ab"))
    test = "<expression id='{id}-e' attribute='site' operation='eq' value='a'/>"
    scene.location(f"><rule id='{{id}}-r' score='-INFINITY'>{test}</rule></rsc_location>")


def ban_with_a_lifetime(scene: Scene) -> None:
    """A ban that is over, or is not."""
    end = scene.chance.choice(["2001-01-01", "2199-01-01"])
    tests = (
        f"<expression id='{{id}}-e' attribute='#uname' operation='eq' value='{scene.standby}'/>"
        f"<date_expression id='{{id}}-d' operation='lt' end='{end}'/>"
    )
    rule = f"<rule id='{{id}}-r' score='-INFINITY' boolean-op='and'>{tests}</rule>"
    scene.location(f">{rule}</rsc_location>")


def opt_in(scene: Scene) -> None:
    """Only named nodes may run anything."""
    allowed = scene.chance.sample(scene.cluster.nodes, scene.chance.randint(1, scene.kind.size))
    for node in {scene.holder, *allowed}:
        scene.location(f"node='{node}' score='10'/>")
    scene.option("symmetric-cluster", "false")


def _colocate(scene: Scene, other: str, score: str) -> None:
    """Adds a colocation with another resource."""
    about = f"rsc='{scene.top}' with-rsc='{other}' score='{score}'"
    scene.create("constraints", f"<rsc_colocation id='{scene.new()}' {about}/>")


def with_another(scene: Scene) -> None:
    """It runs with another resource, which a standby may be banned from."""
    other = scene.other()
    scene.location(f"node='{scene.holder}' score='1'/>", other)
    if scene.chance.random() < 1 / 2:
        scene.location(f"node='{scene.standby}' score='-INFINITY'/>", other)
    _colocate(scene, other, scene.chance.choice(["INFINITY", "50"]))


def another_with_it(scene: Scene) -> None:
    """Another resource runs where this one does, as a web server with its address."""
    other = scene.other()
    if scene.chance.random() < 1 / 2:
        scene.location(f"node='{scene.standby}' score='-INFINITY'/>", other)
    about = f"rsc='{other}' with-rsc='{scene.top}' score='INFINITY'"
    scene.create("constraints", f"<rsc_colocation id='{scene.new()}' {about}/>")


def never_with_another(scene: Scene) -> None:
    """It keeps away from another resource, which runs on a standby."""
    other = scene.other()
    scene.location(f"node='{scene.standby}' score='INFINITY'/>", other)
    _colocate(scene, other, scene.chance.choice(["-INFINITY", "-50"]))


def after_another(scene: Scene) -> None:
    """It starts after another resource, which a standby may be banned from."""
    other = scene.other()
    if scene.chance.random() < 1 / 2:
        scene.location(f"node='{scene.standby}' score='-INFINITY'/>", other)
    kind = scene.chance.choice(["Mandatory", "Optional"])
    order = f"first='{other}' then='{scene.top}' kind='{kind}'"
    scene.create("constraints", f"<rsc_order id='{scene.new()}' {order}/>")


def with_a_clone(scene: Scene) -> None:
    """It runs where a copy of a clone does, of which there may be too few."""
    most = scene.chance.choice("12")
    pair = f"<nvpair id='all-most' name='clone-max' value='{most}'/>"
    meta = f"<meta_attributes id='all-meta'>{pair}</meta_attributes>"
    of = f"<primitive id='{_CLONE_OF}' {DUMMY}/>"
    scene.create("resources", f"<clone id='all'>{meta}{of}</clone>")
    scene.location(f"node='{scene.holder}' score='5'/>", "all")
    if scene.chance.random() < 1 / 2:
        scene.location(f"node='{scene.standby}' score='-INFINITY'/>", "all")
    time.sleep(1.0)  # it runs by then, or the resource would be stopped first
    _colocate(scene, "all", "INFINITY")


def _action(resource: str, entry: str, task: str, call: int, status: int) -> str:
    """What a node's executor remembers of an action."""
    key = f"1:1:0:{'0' * 8}-0000-0000-0000-{'0' * 12}"
    return (
        f"<lrm_rsc_op id='{resource}_{entry}' operation_key='{resource}_{task}_0' interval='0' "
        f"operation='{task}' transition-key='{key}' transition-magic='0:{status};{key}' "
        f"call-id='{call}' rc-code='{status}' op-status='0' last-rc-change='{int(time.time())}'/>"
    )


def _fail(scene: Scene, resource: str, count: str) -> None:
    """What Pacemaker keeps of a start that failed on a standby, and of the stop after it."""
    node = scene.standby
    number = scene.cluster.node(node).number
    kind = "eip-arbiter' type='eip" if resource == scene.kind.resource else "pacemaker' type='Dummy"
    actions = _action(resource, "last_failure_0", "start", 901, 1)
    actions += _action(resource, "last_0", "stop", 902, 0)
    known = f"<lrm_resource id='{resource}' class='ocf' provider='{kind}'>{actions}</lrm_resource>"
    state = f"<lrm id='{number}'><lrm_resources>{known}</lrm_resources></lrm>"
    modify = ("cibadmin", "--modify", "--allow-create", "-o", "status", "--xml-text")
    scene.run(*modify, f"<node_state id='{number}'>{state}</node_state>")
    scene.passing(node, f"fail-count-{resource}#start_0", count)
    scene.passing(node, f"last-failure-{resource}#start_0", str(int(time.time())))


def failed_start(scene: Scene) -> None:
    """Its start failed on a standby."""
    _fail(scene, scene.kind.resource, _FAILED)


def failed_part(scene: Scene) -> None:
    """The start of another one of its group failed there."""
    _fail(scene, PART, _FAILED)


def failed_once(scene: Scene) -> None:
    """It failed, but perhaps not as often as it may."""
    scene.meta("migration-threshold", scene.chance.choice("123"))
    _fail(scene, scene.kind.resource, scene.chance.choice("12"))


def failed_alike(scene: Scene) -> None:
    """A resource whose name begins like its own failed there."""
    scene.create("resources", f"<primitive id='{scene.kind.resource}_x' {DUMMY}/>")
    _fail(scene, f"{scene.kind.resource}_x", _FAILED)


def standby(scene: Scene) -> None:
    """A standby is in Pacemaker's standby mode."""
    scene.attribute(scene.standby, "standby", "on")


def standby_till_reboot(scene: Scene) -> None:
    """The same until it boots."""
    scene.passing(scene.standby, "standby", "on")


def maintenance_of_node(scene: Scene) -> None:
    """A standby is in maintenance."""
    scene.attribute(scene.standby, "maintenance", "true")


def maintenance_mode(scene: Scene) -> None:
    """The whole cluster is in maintenance."""
    scene.option("maintenance-mode", "true")


def unmanaged(scene: Scene) -> None:
    """It is not managed."""
    scene.meta("is-managed", "false")


def maintenance_of_resource(scene: Scene) -> None:
    """It is in maintenance."""
    scene.meta("maintenance", "true")


def disabled(scene: Scene) -> None:
    """It is disabled, and stops."""
    scene.meta("target-role", "Stopped")


def disabled_part(scene: Scene) -> None:
    """Another one of its group is disabled."""
    scene.meta("target-role", "Stopped", PART)


def unmanaged_part(scene: Scene) -> None:
    """Another one of its group is not managed."""
    scene.meta("is-managed", "false", PART)


def health(scene: Scene) -> None:
    """A standby's health has a colour, which may count."""
    strategies = ["none", "migrate-on-red", "only-green", "progressive", "custom"]
    scene.option("node-health-strategy", scene.chance.choice(strategies))
    scene.passing(scene.standby, "#health-disk", scene.chance.choice(["red", "yellow", "green"]))


def second_set(scene: Scene) -> None:
    """A second set of properties says something else."""
    name, score = scene.new(), scene.chance.choice(["-1", "5"])
    option = scene.chance.choice(["stop-all-resources", "symmetric-cluster", "maintenance-mode"])
    value = scene.chance.choice(["true", "false"])
    pair = f"<nvpair id='{name}-1' name='{option}' value='{value}'/>"
    xml = f"<cluster_property_set id='{name}' score='{score}'>{pair}</cluster_property_set>"
    scene.create("crm_config", xml)


def no_quorum_policy(scene: Scene) -> None:
    """Another policy for a cluster without quorum."""
    scene.option("no-quorum-policy", scene.chance.choice(["ignore", "stop", "freeze", "demote"]))


def capacity(scene: Scene) -> None:
    """Nodes have room for so much, if that counts."""
    scene.option("placement-strategy", scene.chance.choice(["utilization", "balanced", "default"]))
    for node in scene.cluster.nodes:
        room = "8" if node == scene.holder else scene.chance.choice("14")
        scene.run("crm_attribute", "-z", "-N", node, "-n", "memory", "-v", room)
    where = ("--utilization", "-r", scene.kind.resource)
    scene.run("crm_resource", *where, "-p", "memory", "-v", "2")


def ticket(scene: Scene) -> None:
    """It needs a ticket that nobody has granted."""
    policy = scene.chance.choice(["stop", "freeze"])
    about = f"rsc='{scene.top}' ticket='T' loss-policy='{policy}'"
    scene.create("constraints", f"<rsc_ticket id='{scene.new()}' {about}/>")


def default(scene: Scene) -> None:
    """The defaults of all resources say something."""
    name, value = scene.chance.choice([("is-managed", "false"), ("priority", "10")])
    scene.run("crm_attribute", "-t", "rsc_defaults", "-n", name, "-v", value)


def fencing(scene: Scene) -> None:
    """Fencing is on, and nothing could fence."""
    scene.option("stonith-enabled", "true")


def fencing_with_a_device(scene: Scene) -> None:
    """Fencing is on, with a device that works, or lacks something."""
    lacks = scene.chance.choice(["nothing", "nothing", "the holder", "a place", "its start"])
    scene.cluster.install(FENCE_AGENT, _FENCES, mode=0o755)
    hosts = scene.standbys if lacks == "the holder" else scene.cluster.nodes
    pairs = f"<nvpair id='f-hosts' name='pcmk_host_list' value='{' '.join(hosts)}'/>"
    inside = f"<instance_attributes id='f-attributes'>{pairs}</instance_attributes>"
    if lacks == "its start":
        role = "<nvpair id='f-role' name='target-role' value='Stopped'/>"
        inside += f"<meta_attributes id='f-meta'>{role}</meta_attributes>"
    device = f"<primitive id='fence' class='stonith' type='fence_lab'>{inside}</primitive>"
    scene.create("resources", device)
    if lacks == "a place":
        for node in scene.standbys:
            scene.location(f"node='{node}' score='-INFINITY'/>", "fence")
    scene.option("stonith-enabled", "true")


def node_off(scene: Scene) -> None:
    """A standby has no power."""
    for node in scene.up[:1]:
        scene.cluster.power_off(node)
        scene.dead.add(node)
        scene.back.callback(scene.cluster.power_on, node)


def stack_stopped(scene: Scene) -> None:
    """Pacemaker and Corosync are stopped on a standby."""
    for node in scene.up[:1]:
        scene.cluster.stop(node)
        scene.dead.add(node)
        scene.back.callback(scene.cluster.start, node)


def agent_ended(scene: Scene) -> None:
    """The agent does not run on a standby."""
    for node in scene.up[:1]:
        scene.cluster.node(node).kill("eip-agent")
        scene.back.callback(start_agent, scene.cluster, node)


def kept_by_tag(scene: Scene) -> None:
    """A standby's instance is tagged to get nothing by itself."""
    node = scene.standby
    scene.world.tag(node, NOFAILOVER, "true")
    scene.back.callback(scene.world.tag, node, NOFAILOVER, None)


def paused(scene: Scene) -> None:
    """The arbiter is paused for the cluster."""
    scene.verb("pause", minutes=60)
    scene.back.callback(scene.verb, "resume")


def discovery(scene: Scene) -> None:
    """A standby may not run it, nor is asked whether it does."""
    scene.location(f"node='{scene.standby}' score='-INFINITY' resource-discovery='never'/>")


TWISTS: dict[str, Callable[[Scene], None]] = {
    twist.__name__: twist
    for twist in (
        *(nothing, ban, ban_of_a_part, preference, reluctance, rule_by_attribute),
        *(ban_with_a_lifetime, opt_in, with_another, another_with_it, never_with_another),
        *(after_another, with_a_clone, failed_start, failed_part, failed_once, failed_alike),
        *(standby, standby_till_reboot, maintenance_of_node, maintenance_mode, unmanaged),
        *(maintenance_of_resource, disabled, disabled_part, unmanaged_part, health, second_set),
        *(no_quorum_policy, capacity, ticket, default, fencing, fencing_with_a_device),
        *(node_off, stack_stopped, agent_ended, kept_by_tag, paused, discovery),
    )
}
