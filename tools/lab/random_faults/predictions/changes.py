"""Changes that operators make to a cluster, some of which prevent a failover.

This module deliberately has no expected results. The real Pacemaker decides what a change means.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping

from tools.lab.environment import start_agent
from tools.lab.random_faults.predictions.cluster import GROUP_MEMBER
from tools.lab.random_faults.predictions.editor import DATABASE, DUMMY_AGENT, ClusterEditor

_PACEMAKER_INFINITY = "1000000"
_IP_AGENT = "class='ocf' provider='eip-arbiter' type='eip'"
_FENCE_AGENT = """#!/bin/sh
# A fence agent that always reports success.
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


def _prefer_node(editor: ClusterEditor) -> None:
    node = editor.pick(editor.holder, editor.pick_standby())
    editor.add_location(node, editor.pick("100", "INFINITY"))


def _ban_by_attribute(editor: ClusterEditor) -> None:
    """Assign each node to one of two sites, and ban the service from one site."""
    for node in editor.cluster.nodes:
        editor.set_attribute(node, "site", editor.pick("a", "b"))
    condition = "<expression id='site-is-a' attribute='site' operation='eq' value='a'/>"
    rule = f"<rule id='site-ban' score='-INFINITY'>{condition}</rule>"
    editor.add_constraint("rsc_location", f"rsc='{editor.service}'", rule)


def _ban_with_lifetime(editor: ClusterEditor) -> None:
    """Add a ban that has either expired or is still in effect."""
    end, node = editor.pick("2001-01-01", "2199-01-01"), editor.pick_standby()
    rule = (
        "<rule id='timed-ban' score='-INFINITY' boolean-op='and'>"
        f"<expression id='timed-ban-node' attribute='#uname' operation='eq' value='{node}'/>"
        f"<date_expression id='timed-ban-end' operation='lt' end='{end}'/></rule>"
    )
    editor.add_constraint("rsc_location", f"rsc='{editor.service}'", rule)


def _ban_without_discovery(editor: ClusterEditor) -> None:
    """Ban the service from a standby node, and stop Pacemaker from probing for it there."""
    ban = f"rsc='{editor.service}' node='{editor.pick_standby()}' score='-INFINITY'"
    editor.add_constraint("rsc_location", f"{ban} resource-discovery='never'")


def _maybe_ban_standby(editor: ClusterEditor, resource: str) -> None:
    if editor.rng.random() < 1 / 2:
        editor.ban_standby(resource)


def _make_cluster_opt_in(editor: ClusterEditor) -> None:
    """Allow the service only on the active node and on a random subset of the nodes."""
    nodes = editor.cluster.nodes
    for node in {editor.holder, *editor.rng.sample(nodes, editor.rng.randint(1, len(nodes)))}:
        editor.add_location(node, "10")
    editor.set_property("symmetric-cluster", "false")


def _colocate_ip_with_database(editor: ClusterEditor) -> None:
    editor.add_database()
    editor.add_location(editor.holder, "1", DATABASE)
    _maybe_ban_standby(editor, DATABASE)
    editor.colocate(editor.service, DATABASE, editor.pick("INFINITY", "50"))


def _colocate_database_with_ip(editor: ClusterEditor) -> None:
    editor.add_database()
    _maybe_ban_standby(editor, DATABASE)
    editor.colocate(DATABASE, editor.service, "INFINITY")


def _separate_ip_from_database(editor: ClusterEditor) -> None:
    editor.add_database()
    editor.add_location(editor.pick_standby(), "INFINITY", DATABASE)
    editor.colocate(editor.service, DATABASE, editor.pick("-INFINITY", "-50"))


def _order_ip_after_database(editor: ClusterEditor) -> None:
    editor.add_database()
    _maybe_ban_standby(editor, DATABASE)
    kind = editor.pick("Mandatory", "Optional")
    editor.add_constraint("rsc_order", f"first='{DATABASE}' then='{editor.service}' kind='{kind}'")


def _colocate_ip_with_clone(editor: ClusterEditor) -> None:
    """Colocate the service with a clone that may have fewer instances than there are nodes."""
    meta = _format_set(editor, "meta_attributes", "clone-max", editor.pick("1", "2"))
    primitive = f"<primitive id='cache' {DUMMY_AGENT}/>"
    editor.add_xml("resources", f"<clone id='cache-clone'>{meta}{primitive}</clone>")
    editor.add_location(editor.holder, "5", "cache-clone")
    _maybe_ban_standby(editor, "cache-clone")
    time.sleep(1.0)  # Let the clone start. Otherwise, the colocation would stop the service.
    editor.colocate(editor.service, "cache-clone", "INFINITY")


def _fail_start(editor: ClusterEditor, resource: str) -> None:
    """Write the status that a failed start on a standby node, and the stop after it, leave."""
    node = editor.pick_standby()
    node_id = editor.cluster.node(node).number
    agent = _IP_AGENT if resource == editor.ip else DUMMY_AGENT
    start = _format_operation(resource, "last_failure_0", "start", call_id=901, rc=1)
    stop = _format_operation(resource, "last_0", "stop", call_id=902, rc=0)
    xml = (
        f"<node_state id='{node_id}'><lrm id='{node_id}'><lrm_resources>"
        f"<lrm_resource id='{resource}' {agent}>{start}{stop}</lrm_resource>"
        "</lrm_resources></lrm></node_state>"
    )
    editor.run("cibadmin", "--modify", "--allow-create", "-o", "status", "--xml-text", xml)
    editor.set_transient(node, f"fail-count-{resource}#start_0", _PACEMAKER_INFINITY)
    editor.set_transient(node, f"last-failure-{resource}#start_0", str(int(time.time())))


def _fail_near_threshold(editor: ClusterEditor) -> None:
    """Record a fail count that may be below, at or above the migration threshold.

    This uses monitor failures, because the agent makes no prediction while Pacemaker would retry a
    failed start. `test_failing_starts.py` covers that case.
    """
    editor.set_meta("migration-threshold", editor.pick("1", "2", "3"))
    count, node = editor.pick("1", "2"), editor.pick_standby()
    editor.set_transient(node, f"fail-count-{editor.ip}#monitor_10000", count)
    editor.set_transient(node, f"last-failure-{editor.ip}#monitor_10000", str(int(time.time())))


def _fail_similar_resource(editor: ClusterEditor) -> None:
    """Record a failure of an unrelated resource whose name starts with the IP's name."""
    editor.add_xml("resources", f"<primitive id='{editor.ip}_x' {DUMMY_AGENT}/>")
    _fail_start(editor, f"{editor.ip}_x")


def _set_node_health(editor: ClusterEditor) -> None:
    strategy = editor.pick("none", "migrate-on-red", "only-green", "progressive", "custom")
    editor.set_property("node-health-strategy", strategy)
    node, color = editor.pick_standby(), editor.pick("red", "yellow", "green")
    editor.set_transient(node, "#health-disk", color)


def _add_property_set(editor: ClusterEditor) -> None:
    """Add a second set of cluster properties, with a lower or higher priority than the first."""
    score = editor.pick("-1", "5")
    name = editor.pick("stop-all-resources", "symmetric-cluster", "maintenance-mode")
    pair = f"<nvpair id='extra-property' name='{name}' value='{editor.pick('true', 'false')}'/>"
    xml = f"<cluster_property_set id='extra' score='{score}'>{pair}</cluster_property_set>"
    editor.add_xml("crm_config", xml)


def _set_no_quorum_policy(editor: ClusterEditor) -> None:
    editor.set_property("no-quorum-policy", editor.pick("ignore", "stop", "freeze", "demote"))


def _limit_capacity(editor: ClusterEditor) -> None:
    """Give each standby node either too little or enough memory for the IP's resource."""
    editor.set_property("placement-strategy", editor.pick("utilization", "balanced", "default"))
    for node in editor.cluster.nodes:
        memory = "8" if node == editor.holder else editor.pick("1", "4")
        editor.run("crm_attribute", "-z", "-N", node, "-n", "memory", "-v", memory)
    editor.run("crm_resource", "--utilization", "-r", editor.ip, "-p", "memory", "-v", "2")


def _require_missing_ticket(editor: ClusterEditor) -> None:
    policy = editor.pick("stop", "freeze")
    editor.add_constraint("rsc_ticket", f"rsc='{editor.service}' ticket='T' loss-policy='{policy}'")


def _set_resource_default(editor: ClusterEditor) -> None:
    name, value = editor.rng.choice([("is-managed", "false"), ("priority", "10")])
    editor.run("crm_attribute", "-t", "rsc_defaults", "-n", name, "-v", value)


def _add_fence_device(editor: ClusterEditor) -> None:
    """Enable fencing with a device that either works or has one configuration mistake."""
    mistake = editor.pick("none", "none", "omits_active_node", "banned", "disabled")
    editor.cluster.install("/usr/sbin/fence_lab", _FENCE_AGENT, mode=0o755)
    hosts = editor.standby_nodes if mistake == "omits_active_node" else editor.cluster.nodes
    settings = _format_set(editor, "instance_attributes", "pcmk_host_list", " ".join(hosts))
    if mistake == "disabled":
        settings += _format_set(editor, "meta_attributes", "target-role", "Stopped")
    device = f"<primitive id='fence' class='stonith' type='fence_lab'>{settings}</primitive>"
    editor.add_xml("resources", device)
    if mistake == "banned":
        for node in editor.standby_nodes:
            editor.add_location(node, "-INFINITY", "fence")
    editor.set_property("stonith-enabled", "true")


def _stop_standby(
    editor: ClusterEditor, stop: Callable[[str], None], start: Callable[[str], None]
) -> None:
    for node in editor.live_standby_nodes[:1]:
        stop(node)
        editor.stopped_nodes.add(node)
        editor.undo.callback(start, node)


def _kill_standby_agent(editor: ClusterEditor) -> None:
    for node in editor.live_standby_nodes[:1]:
        editor.cluster.node(node).kill("eip-agent")
        editor.undo.callback(start_agent, editor.cluster, node)


def _tag_nofailover(editor: ClusterEditor) -> None:
    node, key = editor.pick_standby(), "eip-arbiter:nofailover"
    editor.lab.world.tag(node, key, "true")
    editor.undo.callback(editor.lab.world.tag, node, key, None)


def _pause_arbiter(editor: ClusterEditor) -> None:
    editor.lab.call_api("pause", minutes=60)
    editor.undo.callback(editor.lab.call_api, "resume")


def _format_set(editor: ClusterEditor, tag: str, name: str, value: str) -> str:
    """Return the XML of an attribute set that contains one attribute."""
    pair = f"<nvpair id='{editor.create_id()}' name='{name}' value='{value}'/>"
    return f"<{tag} id='{editor.create_id()}'>{pair}</{tag}>"


def _format_operation(resource: str, suffix: str, action: str, *, call_id: int, rc: int) -> str:
    """Return the XML of an entry in a node's operation history."""
    key = "1:1:0:00000000-0000-0000-0000-000000000000"
    return (
        f"<lrm_rsc_op id='{resource}_{suffix}' operation_key='{resource}_{action}_0' interval='0' "
        f"operation='{action}' transition-key='{key}' transition-magic='0:{rc};{key}' "
        f"call-id='{call_id}' rc-code='{rc}' op-status='0' last-rc-change='{int(time.time())}'/>"
    )


# The relative probability of each change, and the function that applies it. Names that start with
# "group_member" need a group. Editing the order or the weights changes the plans of all seeds.
CHANGES: Mapping[str, tuple[int, Callable[[ClusterEditor], None]]] = {
    "no_change": (3, lambda _: None),
    "ban": (2, lambda e: e.ban_standby()),
    "group_member_ban": (2, lambda e: e.ban_standby(e.pick(GROUP_MEMBER, e.ip))),
    "preferred_node": (2, _prefer_node),
    # Pacemaker treats any negative total score like a ban.
    "negative_score": (2, lambda e: e.add_location(e.pick_standby(), "-50")),
    "ban_by_attribute": (2, _ban_by_attribute),
    "ban_with_lifetime": (2, _ban_with_lifetime),
    "opt_in_cluster": (2, _make_cluster_opt_in),
    "ip_follows_database": (3, _colocate_ip_with_database),
    "ip_avoids_database": (2, _separate_ip_from_database),
    "database_follows_ip": (3, _colocate_database_with_ip),
    "ip_starts_after_database": (2, _order_ip_after_database),
    "ip_follows_clone": (2, _colocate_ip_with_clone),
    "failed_start": (3, lambda e: _fail_start(e, e.ip)),
    "group_member_failed": (2, lambda e: _fail_start(e, GROUP_MEMBER)),
    "low_fail_count": (2, _fail_near_threshold),
    "similar_resource_failed": (1, _fail_similar_resource),
    "standby_mode": (2, lambda e: e.set_attribute(e.pick_standby(), "standby", "on")),
    "standby_mode_until_reboot": (2, lambda e: e.set_transient(e.pick_standby(), "standby", "on")),
    "node_maintenance": (2, lambda e: e.set_attribute(e.pick_standby(), "maintenance", "true")),
    "cluster_maintenance": (2, lambda e: e.set_property("maintenance-mode", "true")),
    "resource_unmanaged": (2, lambda e: e.set_meta("is-managed", "false")),
    "resource_maintenance": (1, lambda e: e.set_meta("maintenance", "true")),
    "resource_disabled": (1, lambda e: e.set_meta("target-role", "Stopped")),
    "group_member_disabled": (2, lambda e: e.set_meta("target-role", "Stopped", GROUP_MEMBER)),
    "group_member_unmanaged": (1, lambda e: e.set_meta("is-managed", "false", GROUP_MEMBER)),
    "node_health": (3, _set_node_health),
    "second_property_set": (2, _add_property_set),
    "no_quorum_policy": (3, _set_no_quorum_policy),
    "limited_capacity": (2, _limit_capacity),
    "missing_ticket": (1, _require_missing_ticket),
    "resource_default": (2, _set_resource_default),
    "fencing_without_device": (1, lambda e: e.set_property("stonith-enabled", "true")),
    "fencing_with_device": (4, _add_fence_device),
    "node_powered_off": (3, lambda e: _stop_standby(e, e.cluster.power_off, e.cluster.power_on)),
    "cluster_stack_stopped": (2, lambda e: _stop_standby(e, e.cluster.stop, e.cluster.start)),
    "agent_killed": (2, _kill_standby_agent),
    "nofailover_tag": (2, _tag_nofailover),
    "arbiter_paused": (1, _pause_arbiter),
    "ban_without_discovery": (1, _ban_without_discovery),
}
