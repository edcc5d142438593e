"""Random CIBs for two-node and three-node clusters.

Each cluster has the recommended configuration plus up to four common variations. This module does
not predict how Pacemaker handles them.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass, field

from tests.support.agent.cibs import op_history

_EIP = "type='eip' class='ocf' provider='eip-arbiter'"
_RULE = "<rule id='{0}-r' score='{1}' boolean-op='and'>{2}</rule>"
_ON_N2 = "<expression id='{0}-e' attribute='#uname' operation='eq' value='n2'/>"
_SINCE = "<date_expression id='{0}-d' operation='gt' start='{1}'/>"
_UNTIL = "<date_expression id='{0}-d' operation='lt' end='{1}'/>"


@dataclass
class RandomCluster:
    """A cluster configuration that the variations modify.

    Attributes:
        rng: The seeded random number generator.
        nodes: The number of nodes, which are named n1, n2 and n3.
        variations: The names of the applied variations.
        layout: The XML around the `eip` primitive, with the placeholder `{eip}`.
        meta: The meta attributes of `eip`.
        other_resources: The XML of the other resources and templates.
        constraints: The XML of the constraints.
        options: The cluster options.
        property_sets: The XML of additional cluster property sets.
        defaults: The XML of additional resource defaults.
        attributes: Permanent node attributes, by node.
        transient: Transient node attributes, by node.
        utilization: The memory that each node provides or each resource requires.
        history: The XML of the operation history, by node.
        offline: The names of the offline nodes.
        uses_template: Whether `eip` is defined via a resource template.
        last_id: The number in the most recently generated XML ID.
    """

    rng: random.Random
    nodes: int
    variations: list[str] = field(default_factory=list)
    layout: str = "{eip}"
    meta: dict[str, str] = field(default_factory=lambda: {"multiple-active": "block"})
    other_resources: list[str] = field(default_factory=list)
    constraints: list[str] = field(default_factory=list)
    options: dict[str, str] = field(default_factory=lambda: {"stonith-enabled": "false"})
    property_sets: list[str] = field(default_factory=list)
    defaults: list[str] = field(default_factory=list)
    attributes: dict[str, dict[str, str]] = field(default_factory=dict)
    transient: dict[str, dict[str, str]] = field(default_factory=dict)
    utilization: dict[str, str] = field(default_factory=dict)
    history: dict[str, list[str]] = field(default_factory=dict)
    offline: set[str] = field(default_factory=set)
    uses_template: bool = False
    last_id: int = 0

    def generate_id(self, prefix: str) -> str:
        """Return an XML ID that is unique in this CIB."""
        self.last_id += 1
        return f"{prefix}{self.last_id}"

    def add_dummy(self, name: str) -> None:
        """Add a Dummy resource that runs on n1, unless it already exists."""
        if not any(f"id='{name}'" in text for text in self.other_resources):
            kind = "class='ocf' provider='pacemaker' type='Dummy'"
            self.other_resources.append(f"<primitive id='{name}' {kind}/>")
            self.history.setdefault("n1", []).append(op_history(name))


def _add_location(cluster: RandomCluster, xml_template: str, rsc: str = "eip") -> None:
    name = cluster.generate_id("loc")
    cluster.constraints.append(f"<rsc_location id='{name}' {xml_template.format(name, rsc=rsc)}")


def _add_location_score(cluster: RandomCluster) -> None:
    score = cluster.rng.choice(["-INFINITY", "-1", "100", "INFINITY", "-INFINITY"])
    node = cluster.rng.choice(["n1", "n2"])
    _add_location(cluster, f"rsc='{{rsc}}' node='{node}' score='{score}'/>")


def _add_manual_ban(cluster: RandomCluster) -> None:
    cluster.constraints.append(
        "<rsc_location id='cli-ban-eip-on-n2' rsc='eip' node='n2' score='-INFINITY'/>"
    )


def _add_expiring_ban(cluster: RandomCluster) -> None:
    date = cluster.rng.choice(["2001-01-01", "2199-01-01"])
    rule = _RULE.format("life", "-INFINITY", _ON_N2.format("life") + _UNTIL.format("life", date))
    cluster.constraints.append(
        f"<rsc_location id='cli-ban-by-rule' rsc='eip'>{rule}</rsc_location>"
    )


def _ban_by_pattern(cluster: RandomCluster) -> None:
    pattern = cluster.rng.choice(["^e.p$", "^x"])
    _add_location(cluster, f"rsc-pattern='{pattern}' node='n2' score='-INFINITY'/>")


def _ban_by_attribute(cluster: RandomCluster) -> None:
    cluster.attributes.setdefault("n2", {})["site"] = cluster.rng.choice(["a", "b"])
    expression = "<expression id='{0}-e' attribute='site' operation='eq' value='a'/>"
    _add_location(
        cluster, f"rsc='{{rsc}}'>{_RULE.format('{0}', '-INFINITY', expression)}</rsc_location>"
    )


def _add_scheduled_ban(cluster: RandomCluster) -> None:
    date = cluster.rng.choice(["2001-01-01", "2199-01-01"])
    rule = _RULE.format("{0}", "-INFINITY", _ON_N2 + _SINCE.replace("{1}", date))
    _add_location(cluster, f"rsc='{{rsc}}'>{rule}</rsc_location>")


def _colocate_with_db(cluster: RandomCluster) -> None:
    cluster.add_dummy("db")
    score = cluster.rng.choice(["INFINITY", "-INFINITY", "50"])
    name = cluster.generate_id("col")
    cluster.constraints.append(
        f"<rsc_colocation id='{name}' rsc='eip' with-rsc='db' score='{score}'/>"
    )
    if cluster.rng.random() < 0.5:
        _add_location(cluster, "rsc='{rsc}' node='n2' score='-INFINITY'/>", "db")


def _order_after_db(cluster: RandomCluster) -> None:
    cluster.add_dummy("db")
    kind = cluster.rng.choice(["Mandatory", "Optional", "Serialize"])
    name = cluster.generate_id("ord")
    cluster.constraints.append(f"<rsc_order id='{name}' first='db' then='eip' kind='{kind}'/>")
    if cluster.rng.random() < 0.4:
        cluster.other_resources = [
            text.replace(
                "/>",
                "><meta_attributes id='dbm'><nvpair id='dbt' name='target-role'"
                " value='Stopped'/></meta_attributes></primitive>",
            )
            if "id='db'" in text
            else text
            for text in cluster.other_resources
        ]


def _add_failure(cluster: RandomCluster) -> None:
    count = cluster.rng.choice(["INFINITY", "1", "2"])
    cluster.meta["migration-threshold"] = cluster.rng.choice(["1", "2", "3"])
    cluster.transient.setdefault("n2", {})["fail-count-eip#start_0"] = count
    if cluster.rng.random() < 0.3:
        cluster.transient["n2"]["last-failure-eip#start_0"] = "1700000000"
        cluster.meta["failure-timeout"] = "60s"
    cluster.history.setdefault("n2", []).append(op_history("eip", task="stop"))


def _fail_similar_name(cluster: RandomCluster) -> None:
    cluster.add_dummy("eip_app")
    cluster.transient.setdefault("n2", {})["fail-count-eip_app#start_0"] = "INFINITY"


def _set_standby_mode(cluster: RandomCluster) -> None:
    attributes = cluster.rng.choice([cluster.attributes, cluster.transient])
    attributes.setdefault(cluster.rng.choice(["n1", "n2"]), {})["standby"] = "on"


def _set_maintenance(cluster: RandomCluster) -> None:
    kind = cluster.rng.randrange(4)
    if kind == 0:
        cluster.options["maintenance-mode"] = "true"
    elif kind == 1:
        cluster.attributes.setdefault("n2", {})["maintenance"] = "true"
    else:
        cluster.meta[("maintenance", "is-managed")[kind - 2]] = ("true", "false")[kind - 2]


def _set_target_role(cluster: RandomCluster) -> None:
    cluster.meta["target-role"] = cluster.rng.choice(["Stopped", "Started", "stopped"])


def _set_node_health(cluster: RandomCluster) -> None:
    strategies = ["none", "migrate-on-red", "only-green", "progressive", "custom"]
    cluster.options["node-health-strategy"] = cluster.rng.choice(strategies)
    color = cluster.rng.choice(["red", "yellow", "green"])
    cluster.transient.setdefault("n2", {})["#health-disk"] = color


def _add_property_set(cluster: RandomCluster) -> None:
    name, score = cluster.generate_id("set"), cluster.rng.choice(["-1", "5"])
    option = cluster.rng.choice(["stop-all-resources", "symmetric-cluster", "maintenance-mode"])
    value = cluster.rng.choice(["true", "false"])
    cluster.property_sets.append(
        f"<cluster_property_set id='{name}' score='{score}'>"
        f"<nvpair id='{name}-1' name='{option}' value='{value}'/></cluster_property_set>"
    )


def _make_opt_in(cluster: RandomCluster) -> None:
    cluster.options["symmetric-cluster"] = "false"
    for node in cluster.rng.choice([["n1"], ["n1", "n2"], ["n2"]]):
        _add_location(cluster, f"rsc='{{rsc}}' node='{node}' score='10'/>")


def _enable_fencing(cluster: RandomCluster) -> None:
    cluster.options["stonith-enabled"] = "true"
    kind = cluster.rng.randrange(3)
    if kind == 1:
        cluster.options |= {"have-watchdog": "true", "stonith-watchdog-timeout": "10"}
    elif kind == 2:
        cluster.other_resources.append("<template id='ft' class='stonith' type='fence_dummy'/>")
        cluster.other_resources.append("<primitive id='fence' template='ft'/>")


def _set_quorum_policy(cluster: RandomCluster) -> None:
    policies = ["ignore", "stop", "freeze", "demote", "suicide"]
    cluster.options["no-quorum-policy"] = cluster.rng.choice(policies)


def _add_resource_default(cluster: RandomCluster) -> None:
    name = cluster.generate_id("def")
    rule = cluster.rng.choice(
        ["", _RULE.format(name, "INFINITY", _UNTIL.format(name, "2001-01-01"))]
    )
    pair = cluster.rng.choice(
        [("target-role", "Stopped"), ("is-managed", "false"), ("priority", "10")]
    )
    cluster.defaults.append(
        f"<meta_attributes id='{name}'>{rule}"
        f"<nvpair id='{name}-1' name='{pair[0]}' value='{pair[1]}'/></meta_attributes>"
    )


def _add_group(cluster: RandomCluster) -> None:
    app = "<primitive id='app' class='ocf' provider='pacemaker' type='Dummy'/>"
    order = cluster.rng.choice(["{eip}" + app, app + "{eip}"])
    cluster.layout = f"<group id='web'>{order}</group>"
    cluster.history.setdefault("n1", []).append(op_history("app"))
    if cluster.rng.random() < 0.5:
        _add_location(cluster, "rsc='{rsc}' node='n2' score='-INFINITY'/>", "app")


def _use_template(cluster: RandomCluster) -> None:
    cluster.uses_template = True


def _colocate_with_clone(cluster: RandomCluster) -> None:
    kind = "class='ocf' provider='pacemaker' type='Dummy'"
    clone_max = cluster.rng.choice(["1", "2"])
    pair = f"<nvpair id='cl-1' name='clone-max' value='{clone_max}'/>"
    meta = f"<meta_attributes id='cl-m'>{pair}</meta_attributes>"
    cluster.other_resources.append(f"<clone id='cl'>{meta}<primitive id='each' {kind}/></clone>")
    cluster.constraints.append(
        "<rsc_colocation id='with-each' rsc='eip' with-rsc='cl' score='INFINITY'/>"
    )
    if cluster.rng.random() < 0.5:
        _add_location(cluster, "rsc='{rsc}' node='n2' score='-INFINITY'/>", "cl")


def _limit_capacity(cluster: RandomCluster) -> None:
    cluster.options["placement-strategy"] = cluster.rng.choice(
        ["utilization", "balanced", "default"]
    )
    cluster.utilization = {"n2": cluster.rng.choice(["1", "4"]), "eip": "2", "n1": "8"}


def _require_ticket(cluster: RandomCluster) -> None:
    policy = cluster.rng.choice(["stop", "freeze"])
    cluster.constraints.append(
        f"<rsc_ticket id='tick' rsc='eip' ticket='T' loss-policy='{policy}'/>"
    )


def _take_node_offline(cluster: RandomCluster) -> None:
    cluster.offline.add(cluster.rng.choice(["n1", "n3" if cluster.nodes == 3 else "n1"]))


VARIATIONS: dict[str, Callable[[RandomCluster], None]] = {
    variation.__name__.strip("_"): variation
    for variation in (
        _add_location_score,
        _add_manual_ban,
        _add_expiring_ban,
        _ban_by_pattern,
        _ban_by_attribute,
        _add_scheduled_ban,
        _colocate_with_db,
        _order_after_db,
        _add_failure,
        _fail_similar_name,
        _set_standby_mode,
        _set_maintenance,
        _set_target_role,
        _set_node_health,
        _add_property_set,
        _make_opt_in,
        _enable_fencing,
        _set_quorum_policy,
        _add_resource_default,
        _add_group,
        _use_template,
        _colocate_with_clone,
        _limit_capacity,
        _require_ticket,
        _take_node_offline,
    )
}


def generate_cluster(seed: int) -> RandomCluster:
    """Generate a cluster. The lowest seeds apply one variation each, so that all are covered."""
    cluster = RandomCluster(random.Random(seed), 2 + seed % 2)  # noqa: S311 - not cryptographic
    cluster.history["n1"] = [
        op_history("eip").replace("type='Dummy' class='ocf' provider='pacemaker'", _EIP)
    ]
    names = list(VARIATIONS)
    sample = cluster.rng.sample(names, cluster.rng.randint(1, 4))
    cluster.variations = [names[seed]] if seed < len(names) else sample
    for name in cluster.variations:
        VARIATIONS[name](cluster)
    return cluster


def render_cib(cluster: RandomCluster) -> str:
    """Return the cluster's CIB as XML."""
    nodes = [f"n{number}" for number in range(1, cluster.nodes + 1)]
    inner = _render_meta("eip", cluster.meta) + _render_utilization("eip", cluster.utilization)
    kind = "class='ocf' provider='eip-arbiter' type='eip'"
    eip = f"<primitive id='eip' {kind}>{inner}</primitive>"
    if cluster.uses_template:
        cluster.other_resources.append(
            f"<template id='et' {kind}>{inner.replace('eip-', 'et-')}</template>"
        )
        eip = "<primitive id='eip' template='et'/>"
    defaults = _render_meta("rd", {"resource-stickiness": "INFINITY"}) + "".join(cluster.defaults)
    states = "".join(
        _render_node_state(cluster, number, node) for number, node in enumerate(nodes, 1)
    )
    node_elements = "".join(
        f"<node id='{number}' uname='{node}'>"
        f"{_render_node_attributes(cluster, node)}"
        f"{_render_utilization(node, cluster.utilization)}</node>"
        for number, node in enumerate(nodes, 1)
    )
    options = _render_nvpairs("cluster_property_set", "cib-bootstrap-options", cluster.options)
    return (
        "<cib crm_feature_set='3.14.0' validate-with='pacemaker-3.7' epoch='9' num_updates='1'"
        " admin_epoch='0' have-quorum='1' dc-uuid='2'><configuration>"
        f"<crm_config>{''.join(cluster.property_sets)}{options}</crm_config><nodes>{node_elements}</nodes>"
        f"<resources>{''.join(cluster.other_resources)}{cluster.layout.format(eip=eip)}</resources>"
        f"<constraints>{''.join(cluster.constraints)}</constraints>"
        f"<rsc_defaults>{defaults}</rsc_defaults></configuration><status>{states}</status></cib>"
    )


def _render_node_attributes(cluster: RandomCluster, node: str) -> str:
    return _render_nvpairs("instance_attributes", f"{node}-a", cluster.attributes.get(node, {}))


def _render_node_state(cluster: RandomCluster, number: int, node: str) -> str:
    is_online = node not in cluster.offline
    history = "".join(cluster.history.get(node, [])) if is_online else ""
    transient = _render_nvpairs("instance_attributes", f"{node}-t", cluster.transient.get(node, {}))
    flags = "in_ccm='true' crmd='online' join='member' expected='member'"
    if not is_online:
        flags = "in_ccm='false' crmd='offline' join='down' expected='down'"
    return (
        f"<node_state id='{number}' uname='{node}' {flags}>"
        f"<transient_attributes id='{number}'>{transient}</transient_attributes>"
        f"<lrm id='{number}'><lrm_resources>{history}</lrm_resources></lrm></node_state>"
    )


def _render_meta(name: str, values: dict[str, str]) -> str:
    return _render_nvpairs("meta_attributes", f"{name}-m", values)


def _render_utilization(name: str, utilization: dict[str, str]) -> str:
    values = {"memory": utilization[name]} if name in utilization else {}
    return _render_nvpairs("utilization", f"{name}-u", values) if values else ""


def _render_nvpairs(tag: str, element_id: str, values: dict[str, str]) -> str:
    inner = "".join(
        f"<nvpair id='{element_id}-{number}' name='{name}' value='{value}'/>"
        for number, (name, value) in enumerate(values.items())
    )
    return f"<{tag} id='{element_id}'>{inner}</{tag}>"
