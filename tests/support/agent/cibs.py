"""Builds CIB XML that Pacemaker's real tools can read without a running cluster."""

from __future__ import annotations

import re
from collections.abc import Mapping

_KEY = "transition-key='1:1:0:6d9b1c1e-0000-4000-8000-000000000000'"
_MAGIC = "transition-magic='0:{rc};1:1:0:6d9b1c1e-0000-4000-8000-000000000000'"
_DIGEST = "op-digest='f2317cad3d54cec5d7d7aa7d0bf35cf8'"
"""The digest of an empty parameter list. Without a digest, Pacemaker restarts the resource."""


def primitive(name: str, meta: str = "", kind: str = "Dummy") -> str:
    """Return a monitored primitive. `meta` holds space-separated `name=value` pairs."""
    return (
        f"<primitive id='{name}' class='ocf' provider='pacemaker' type='{kind}'>"
        f"{_build_meta(name, meta)}<operations><op id='{name}-mon' name='monitor' interval='10s'/>"
        "</operations></primitive>"
    )


def clone(inner: str, meta: str = "") -> str:
    """Return a clone named `c` that contains `inner`."""
    return f"<clone id='c'>{_build_meta('c', meta)}{inner}</clone>"


def group(*inner: str) -> str:
    """Return a group named `web` with the given members."""
    return f"<group id='web'>{''.join(inner)}</group>"


def op_history(name: str, *, task: str = "start", rc: int = 0, kind: str = "Dummy") -> str:
    """Return the history entry of a resource whose last operation on a node was `task`."""
    attempt = f"{_KEY} {_MAGIC.format(rc=rc)} call-id='5' rc-code='{rc}' op-status='0' interval='0'"
    operation = f"operation_key='{name}_{task}_0' operation='{task}' {attempt}"
    times = f"last-rc-change='1700000000' exec-time='1' queue-time='0' {_DIGEST}"
    return (
        f"<lrm_resource id='{name}' type='{kind}' class='ocf' provider='pacemaker'>"
        f"<lrm_rsc_op id='{name}_last_0' {operation} {times}/></lrm_resource>"
    )


def add_pending(history: str, name: str, task: str) -> str:
    """Return a resource's history entry with an operation that is still in progress."""
    key = "9:9:0:00000000-0000-0000-0000-000000000000"
    operation = (
        f"<lrm_rsc_op id='{name}_last_0' operation_key='{name}_{task}_0' operation='{task}' "
        f"transition-key='{key}' transition-magic='-1:193;{key}' call-id='-1' rc-code='193' "
        "op-status='-1' interval='0' last-rc-change='1700000100' exec-time='0' queue-time='0'/>"
    )
    # Pacemaker overwrites the entry of the last operation.
    return re.sub(f"<lrm_rsc_op id='{name}_last_0'[^>]*>", operation, history)


def colocate(dependent: str, primary: str, options: str = "", score: str = "INFINITY") -> str:
    """Return a colocation constraint. `options` are more XML attributes."""
    names = f"id='{dependent}-{primary}-{score}' rsc='{dependent}' with-rsc='{primary}'"
    return f"<rsc_colocation {names} score='{score}' {options}/>"


def locate(resource: str, node: str, score: str = "-INFINITY", name: str = "location") -> str:
    """Return a location constraint, which is a ban by default."""
    return f"<rsc_location id='{name}' rsc='{resource}' node='{node}' score='{score}'/>"


def cib(
    resources: str,
    *,
    options: str = "",
    constraints: str = "",
    nodes: Mapping[str, str] | None = None,
    attributes: Mapping[str, str] | None = None,
    transient: Mapping[str, str] | None = None,
) -> str:
    """Return a complete CIB.

    Args:
        resources: The XML of the resources.
        options: Cluster options, such as `symmetric-cluster=false`. Fencing is off by default.
        constraints: The XML of the constraints.
        nodes: The operation history of each node. By default, n1 runs `eip` and n2 is idle.
        attributes: Permanent attributes by node, such as `standby=on`.
        transient: Transient attributes by node, such as `fail-count-eip#start_0=INFINITY`.
    """
    nodes = nodes or {"n1": op_history("eip"), "n2": ""}
    pairs = _build_nvpairs("opt", f"stonith-enabled=false {options}")
    node_entries, states = "", ""
    for number, (name, history) in enumerate(nodes.items(), 1):
        permanent_pairs = _build_nvpairs(f"{name}-a", (attributes or {}).get(name, ""))
        transient_pairs = _build_nvpairs(f"{name}-t", (transient or {}).get(name, ""))
        node_entries += (
            f"<node id='{number}' uname='{name}'>"
            f"<instance_attributes id='{name}-ia'>{permanent_pairs}</instance_attributes></node>"
        )
        states += (
            f"<node_state id='{number}' uname='{name}' in_ccm='true' crmd='online' join='member'"
            f" expected='member'><transient_attributes id='{number}'>"
            f"<instance_attributes id='{name}-ti'>{transient_pairs}</instance_attributes>"
            f"</transient_attributes><lrm id='{number}'><lrm_resources>{history}</lrm_resources>"
            "</lrm></node_state>"
        )
    return (
        "<cib crm_feature_set='3.11.0' validate-with='pacemaker-3.7' epoch='9' num_updates='1'"
        " admin_epoch='0' have-quorum='1' dc-uuid='1'><configuration><crm_config>"
        f"<cluster_property_set id='cib-bootstrap-options'>{pairs}</cluster_property_set>"
        f"</crm_config><nodes>{node_entries}</nodes><resources>{resources}</resources>"
        f"<constraints>{constraints}</constraints></configuration><status>{states}</status></cib>"
    )


def _build_meta(name: str, text: str) -> str:
    return (
        f"<meta_attributes id='{name}-m'>{_build_nvpairs(name, text)}</meta_attributes>"
        if text
        else ""
    )


def _build_nvpairs(prefix: str, text: str) -> str:
    """Convert `name=value` pairs to XML. If a name is repeated, its last value wins."""
    values = dict(pair.split("=", 1) for pair in text.split())
    return "".join(
        f"<nvpair id='{prefix}-{number}' name='{name}' value='{value}'/>"
        for number, (name, value) in enumerate(values.items())
    )


def parameters(name: str, text: str, node: str = "") -> str:
    """Return a set of `name=value` parameters. With `node`, it overrides others on that node."""
    rule = (
        f"<rule id='{name}-rule' score='INFINITY'>"
        f"<expression id='{name}-node' attribute='#uname' operation='eq' value='{node}'/></rule>"
    )
    start = f" score='1'>{rule}" if node else ">"
    return (
        f"<instance_attributes id='{name}'{start}{_build_nvpairs(name, text)}</instance_attributes>"
    )
