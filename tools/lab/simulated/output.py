"""Formats the output of the fake `crm_mon` and `corosync-quorumtool` commands."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from tools.lab.simulated.constraints import Ban, get_merge_ban_id
from tools.lab.simulated.plan import Role

INSTANCE_ATTRIBUTE = "eip-arbiter-instance"
NOT_CONNECTED_XML = (
    '<pacemaker-result api-version="2.25" request="crm_mon -1 --output-as=xml">'
    '<status code="102" message="Not connected"/></pacemaker-result>\n'
)
_RC_PENDING = 193


def format_quorumtool(names: Sequence[str], members: Collection[str]) -> str:
    """Return the output of `corosync-quorumtool -s`. In the model, every partition has quorum."""
    rows = "".join(
        f"{number:10} {1:10} {name}\n" for number, name in enumerate(names, 1) if name in members
    )
    return (
        f"Expected votes:   {len(names)}\nTotal votes:      {len(members)}\n"
        "Quorum:           1  \nFlags:            2Node Quorate WaitForAll \n\n"
        f"    Nodeid      Votes Name\n{rows}"
    )


def format_crm_mon(
    *,
    names: Sequence[str],
    shut_down: Collection[str],
    roles: Mapping[str, Role],
    failed: Mapping[str, str],
    resources: Sequence[str],
    bans: Mapping[str, Ban],
    merge_bans: Collection[tuple[str, str]],
    attributes: Mapping[str, str],
) -> str:
    """Return the parts of `crm_mon --output-as=xml` that the agent and the lab read.

    Args:
        names: All nodes of the cluster, in the order of their node IDs, which start at 1.
        shut_down: The offline nodes that left cleanly. All other offline nodes count as lost.
        roles: The role of the resource on each online node of this partition.
        failed: The key of the failed operation, for each node that has one.
        resources: The ID of the resource, or the IDs of the members of a group.
        bans: The bans of failover requests, by top-level resource.
        merge_bans: The resource and the node of each merge ban.
        attributes: The instance attribute of each online node, or "" if it is not set.
    """
    online = roles.keys()
    dc = min(online)
    active = {name: roles[name] for name in sorted(online) if roles[name] != "Stopped"}
    pending = [role for role in active.values() if role != "Started"]
    role = pending[0] if pending else ("Started" if active else "Stopped")
    nodes = "".join(
        f'<node name="{name}" id="{number}" online="{_xml_bool(name in online)}" standby="false"'
        ' maintenance="false" pending="false" unclean="false" health="green"'
        f' expected_up="{_xml_bool(name not in shut_down)}"'
        f' is_dc="{_xml_bool(name == dc)}" type="member"/>'
        for number, name in enumerate(names, 1)
    )
    locations = "".join(
        f'<node name="{name}" id="{names.index(name) + 1}" cached="true"/>' for name in active
    )
    failures = "".join(
        f'<failure op_key="{key}" node="{name}" exitstatus="error" exitreason="" exitcode="1"'
        f' call="{1 if key.endswith("_start_0") else 2}" status="complete"/>'
        for name, key in sorted(failed.items())
    )
    is_blocked = len(active) > 1
    failed_resources = {failed[name].rsplit("_", 2)[0] for name in active if name in failed}
    resources_xml = "".join(
        f'<resource id="{resource}" resource_agent="ocf:eip-arbiter:eip" role="{role}"'
        f' active="{_xml_bool(bool(active))}" orphaned="false"'
        f' blocked="{_xml_bool(is_blocked)}" managed="{_xml_bool(not is_blocked)}"'
        f' failed="{_xml_bool(resource in failed_resources)}"'
        f' nodes_running_on="{len(active)}">{locations}</resource>'
        for resource in resources
    )
    bans_xml = "".join(
        f'<ban id="{ban.rule_id}" resource="{resource}" node="{name}"/>'
        for resource, ban in bans.items()
        for name in names
        if name != ban.target
    )
    bans_xml += "".join(
        f'<ban id="{get_merge_ban_id(resource, name)}.rule" resource="{resource}" node="{name}"/>'
        for resource, name in merge_bans
    )
    attributes_xml = "".join(
        f'<node name="{name}"><attribute name="{INSTANCE_ATTRIBUTE}" value="{value}"/></node>'
        for name, value in sorted(attributes.items())
        if value
    )
    history = "".join(
        _format_history(name, active[name], resources, failed.get(name, "")) for name in active
    )
    if len(resources) > 1:
        resources_xml = f'<group id="service">{resources_xml}</group>'
    return (
        '<pacemaker-result api-version="2.25" request="crm_mon -1 --output-as=xml">'
        f'<summary><current_dc present="true" name="{dc}" id="{names.index(dc) + 1}"'
        ' with_quorum="true"/><cluster_options stonith-enabled="false"'
        ' no-quorum-policy="ignore" maintenance-mode="false"/></summary>'
        f"<nodes>{nodes}</nodes><resources>{resources_xml}</resources>"
        f"<node_attributes>{attributes_xml}</node_attributes><node_history>{history}</node_history>"
        f"<failures>{failures}</failures><bans>{bans_xml}</bans>"
        '<status code="0" message="OK"/></pacemaker-result>\n'
    )


def _format_history(node: str, role: Role, resources: Sequence[str], failure_key: str) -> str:
    """Return the last start of each resource on a node. It is call 1, and a monitor is call 2."""
    histories = ""
    for resource in resources:
        has_failed = failure_key == f"{resource}_start_0"
        call, code = (-1, _RC_PENDING) if role == "Starting" else (1, int(has_failed))
        histories += (
            f'<resource_history id="{resource}">'
            f'<operation_history call="{call}" task="start" rc="{code}"/></resource_history>'
        )
    return f'<node name="{node}">{histories}</node>'


def _xml_bool(value: bool) -> str:
    return "true" if value else "false"
