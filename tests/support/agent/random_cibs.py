"""CIBs of our own, drawn from what people configure, for two and three nodes.

Each draw is a cluster as documented, with up to four of the twists below. Nothing here knows what
Pacemaker makes of them.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass, field

from support.agent.cibs import ran

_EIP = "type='eip' class='ocf' provider='eip-arbiter'"
_RULE = "<rule id='{0}-r' score='{1}' boolean-op='and'>{2}</rule>"
_HERE = "<expression id='{0}-e' attribute='#uname' operation='eq' value='n2'/>"
_SINCE = "<date_expression id='{0}-d' operation='gt' start='{1}'/>"
_UNTIL = "<date_expression id='{0}-d' operation='lt' end='{1}'/>"


@dataclass
class Draw:
    """One cluster while it is drawn; all texts are elements of a CIB, or `name=value` lists."""

    chance: random.Random
    nodes: int
    twists: list[str] = field(default_factory=list)
    layout: str = "{eip}"
    meta: dict[str, str] = field(default_factory=lambda: {"multiple-active": "block"})
    others: list[str] = field(default_factory=list)
    constraints: list[str] = field(default_factory=list)
    options: dict[str, str] = field(default_factory=lambda: {"stonith-enabled": "false"})
    sets: list[str] = field(default_factory=list)
    defaults: list[str] = field(default_factory=list)
    attributes: dict[str, dict[str, str]] = field(default_factory=dict)
    passing: dict[str, dict[str, str]] = field(default_factory=dict)
    utilization: dict[str, str] = field(default_factory=dict)
    history: dict[str, list[str]] = field(default_factory=dict)
    offline: set[str] = field(default_factory=set)
    of_template: bool = False
    ids: int = 0

    def new(self, prefix: str) -> str:
        """An id that this CIB does not have yet."""
        self.ids += 1
        return f"{prefix}{self.ids}"

    def add_other(self, name: str) -> None:
        """A plain resource that runs on n1."""
        if not any(f"id='{name}'" in text for text in self.others):
            kind = "class='ocf' provider='pacemaker' type='Dummy'"
            self.others.append(f"<primitive id='{name}' {kind}/>")
            self.history.setdefault("n1", []).append(ran(name))


def _location(draw: Draw, inside: str, rsc: str = "eip") -> None:
    name = draw.new("loc")
    draw.constraints.append(f"<rsc_location id='{name}' {inside.format(name, rsc=rsc)}")


def _avoids(draw: Draw) -> None:
    score = draw.chance.choice(["-INFINITY", "-1", "100", "INFINITY", "-INFINITY"])
    node = draw.chance.choice(["n1", "n2"])
    _location(draw, f"rsc='{{rsc}}' node='{node}' score='{score}'/>")


def _by_hand(draw: Draw) -> None:
    draw.constraints.append(
        "<rsc_location id='cli-ban-eip-on-n2' rsc='eip' node='n2' score='-INFINITY'/>"
    )


def _ban_with_a_lifetime(draw: Draw) -> None:
    when = draw.chance.choice(["2001-01-01", "2199-01-01"])
    rule = _RULE.format("life", "-INFINITY", _HERE.format("life") + _UNTIL.format("life", when))
    draw.constraints.append(f"<rsc_location id='cli-ban-by-rule' rsc='eip'>{rule}</rsc_location>")


def _by_pattern(draw: Draw) -> None:
    pattern = draw.chance.choice(["^e.p$", "^x"])
    _location(draw, f"rsc-pattern='{pattern}' node='n2' score='-INFINITY'/>")


def _by_attribute(draw: Draw) -> None:
    draw.attributes.setdefault("n2", {})["site"] = draw.chance.choice(["a", "b"])
    test = "<expression id='{0}-e' attribute='site' operation='eq' value='a'/>"
    _location(draw, f"rsc='{{rsc}}'>{_RULE.format('{0}', '-INFINITY', test)}</rsc_location>")


def _later(draw: Draw) -> None:
    when = draw.chance.choice(["2001-01-01", "2199-01-01"])
    rule = _RULE.format("{0}", "-INFINITY", _HERE + _SINCE.replace("{1}", when))
    _location(draw, f"rsc='{{rsc}}'>{rule}</rsc_location>")


def _with_db(draw: Draw) -> None:
    draw.add_other("db")
    score = draw.chance.choice(["INFINITY", "-INFINITY", "50"])
    name = draw.new("col")
    draw.constraints.append(
        f"<rsc_colocation id='{name}' rsc='eip' with-rsc='db' score='{score}'/>"
    )
    if draw.chance.random() < 0.5:
        _location(draw, "rsc='{rsc}' node='n2' score='-INFINITY'/>", "db")


def _after_db(draw: Draw) -> None:
    draw.add_other("db")
    kind = draw.chance.choice(["Mandatory", "Optional", "Serialize"])
    name = draw.new("ord")
    draw.constraints.append(f"<rsc_order id='{name}' first='db' then='eip' kind='{kind}'/>")
    if draw.chance.random() < 0.4:
        draw.others = [
            text.replace(
                "/>",
                "><meta_attributes id='dbm'><nvpair id='dbt' name='target-role'"
                " value='Stopped'/></meta_attributes></primitive>",
            )
            if "id='db'" in text
            else text
            for text in draw.others
        ]


def _failed(draw: Draw) -> None:
    count = draw.chance.choice(["INFINITY", "1", "2"])
    draw.meta["migration-threshold"] = draw.chance.choice(["1", "2", "3"])
    draw.passing.setdefault("n2", {})["fail-count-eip#start_0"] = count
    if draw.chance.random() < 0.3:
        draw.passing["n2"]["last-failure-eip#start_0"] = "1700000000"
        draw.meta["failure-timeout"] = "60s"
    draw.history.setdefault("n2", []).append(ran("eip", task="stop"))


def _failed_alike(draw: Draw) -> None:
    draw.add_other("eip_app")
    draw.passing.setdefault("n2", {})["fail-count-eip_app#start_0"] = "INFINITY"


def _standby(draw: Draw) -> None:
    where = draw.chance.choice([draw.attributes, draw.passing])
    where.setdefault(draw.chance.choice(["n1", "n2"]), {})["standby"] = "on"


def _maintenance(draw: Draw) -> None:
    kind = draw.chance.randrange(4)
    if kind == 0:
        draw.options["maintenance-mode"] = "true"
    elif kind == 1:
        draw.attributes.setdefault("n2", {})["maintenance"] = "true"
    else:
        draw.meta[("maintenance", "is-managed")[kind - 2]] = ("true", "false")[kind - 2]


def _disabled(draw: Draw) -> None:
    draw.meta["target-role"] = draw.chance.choice(["Stopped", "Started", "stopped"])


def _health(draw: Draw) -> None:
    strategies = ["none", "migrate-on-red", "only-green", "progressive", "custom"]
    draw.options["node-health-strategy"] = draw.chance.choice(strategies)
    colour = draw.chance.choice(["red", "yellow", "green"])
    draw.passing.setdefault("n2", {})["#health-disk"] = colour


def _two_sets(draw: Draw) -> None:
    name, score = draw.new("set"), draw.chance.choice(["-1", "5"])
    option = draw.chance.choice(["stop-all-resources", "symmetric-cluster", "maintenance-mode"])
    value = draw.chance.choice(["true", "false"])
    draw.sets.append(
        f"<cluster_property_set id='{name}' score='{score}'>"
        f"<nvpair id='{name}-1' name='{option}' value='{value}'/></cluster_property_set>"
    )


def _opt_in(draw: Draw) -> None:
    draw.options["symmetric-cluster"] = "false"
    for node in draw.chance.choice([["n1"], ["n1", "n2"], ["n2"]]):
        _location(draw, f"rsc='{{rsc}}' node='{node}' score='10'/>")


def _fencing(draw: Draw) -> None:
    draw.options["stonith-enabled"] = "true"
    kind = draw.chance.randrange(3)
    if kind == 1:
        draw.options |= {"have-watchdog": "true", "stonith-watchdog-timeout": "10"}
    elif kind == 2:
        draw.others.append("<template id='ft' class='stonith' type='fence_dummy'/>")
        draw.others.append("<primitive id='fence' template='ft'/>")


def _quorum_policy(draw: Draw) -> None:
    policies = ["ignore", "stop", "freeze", "demote", "suicide"]
    draw.options["no-quorum-policy"] = draw.chance.choice(policies)


def _default(draw: Draw) -> None:
    name = draw.new("def")
    rule = draw.chance.choice(
        ["", _RULE.format(name, "INFINITY", _UNTIL.format(name, "2001-01-01"))]
    )
    pair = draw.chance.choice(
        [("target-role", "Stopped"), ("is-managed", "false"), ("priority", "10")]
    )
    draw.defaults.append(
        f"<meta_attributes id='{name}'>{rule}"
        f"<nvpair id='{name}-1' name='{pair[0]}' value='{pair[1]}'/></meta_attributes>"
    )


def _group(draw: Draw) -> None:
    app = "<primitive id='app' class='ocf' provider='pacemaker' type='Dummy'/>"
    order = draw.chance.choice(["{eip}" + app, app + "{eip}"])
    draw.layout = f"<group id='web'>{order}</group>"
    draw.history.setdefault("n1", []).append(ran("app"))
    if draw.chance.random() < 0.5:
        _location(draw, "rsc='{rsc}' node='n2' score='-INFINITY'/>", "app")


def _template(draw: Draw) -> None:
    draw.of_template = True


def _with_a_clone(draw: Draw) -> None:
    kind = "class='ocf' provider='pacemaker' type='Dummy'"
    most = draw.chance.choice(["1", "2"])
    pair = f"<nvpair id='cl-1' name='clone-max' value='{most}'/>"
    meta = f"<meta_attributes id='cl-m'>{pair}</meta_attributes>"
    draw.others.append(f"<clone id='cl'>{meta}<primitive id='each' {kind}/></clone>")
    draw.constraints.append(
        "<rsc_colocation id='with-each' rsc='eip' with-rsc='cl' score='INFINITY'/>"
    )
    if draw.chance.random() < 0.5:
        _location(draw, "rsc='{rsc}' node='n2' score='-INFINITY'/>", "cl")


def _capacity(draw: Draw) -> None:
    draw.options["placement-strategy"] = draw.chance.choice(["utilization", "balanced", "default"])
    draw.utilization = {"n2": draw.chance.choice(["1", "4"]), "eip": "2", "n1": "8"}


def _ticket(draw: Draw) -> None:
    policy = draw.chance.choice(["stop", "freeze"])
    draw.constraints.append(f"<rsc_ticket id='tick' rsc='eip' ticket='T' loss-policy='{policy}'/>")


def _gone(draw: Draw) -> None:
    draw.offline.add(draw.chance.choice(["n1", "n3" if draw.nodes == 3 else "n1"]))


TWISTS: dict[str, Callable[[Draw], None]] = {
    twist.__name__.strip("_"): twist
    for twist in (
        *(_avoids, _by_hand, _ban_with_a_lifetime, _by_pattern, _by_attribute, _later),
        *(_with_db, _after_db, _failed, _failed_alike, _standby, _maintenance, _disabled),
        *(_health, _two_sets, _opt_in, _fencing, _quorum_policy, _default, _group, _template),
        *(_with_a_clone, _capacity, _ticket, _gone),
    )
}


def drawn(seed: int) -> Draw:
    """One cluster; the first draws have one twist each, so that none is left out."""
    draw = Draw(random.Random(seed), 2 + seed % 2)  # noqa: S311 - a test's own
    draw.history["n1"] = [ran("eip").replace("type='Dummy' class='ocf' provider='pacemaker'", _EIP)]
    names = list(TWISTS)
    several = draw.chance.sample(names, draw.chance.randint(1, 4))
    draw.twists = [names[seed]] if seed < len(names) else several
    for name in draw.twists:
        TWISTS[name](draw)
    return draw


def cib_of(draw: Draw) -> str:
    """The draw as a CIB."""
    nodes = [f"n{number}" for number in range(1, draw.nodes + 1)]
    inner = _meta("eip", draw.meta) + _used("eip", draw.utilization)
    kind = "class='ocf' provider='eip-arbiter' type='eip'"
    eip = f"<primitive id='eip' {kind}>{inner}</primitive>"
    if draw.of_template:
        draw.others.append(f"<template id='et' {kind}>{inner.replace('eip-', 'et-')}</template>")
        eip = "<primitive id='eip' template='et'/>"
    defaults = _meta("rd", {"resource-stickiness": "INFINITY"}) + "".join(draw.defaults)
    states = "".join(_state(draw, number, node) for number, node in enumerate(nodes, 1))
    listed = "".join(
        f"<node id='{number}' uname='{node}'>"
        f"{_pairs('instance_attributes', f'{node}-a', draw.attributes.get(node, {}))}"
        f"{_used(node, draw.utilization)}</node>"
        for number, node in enumerate(nodes, 1)
    )
    options = _pairs("cluster_property_set", "cib-bootstrap-options", draw.options)
    return (
        "<cib crm_feature_set='3.14.0' validate-with='pacemaker-3.7' epoch='9' num_updates='1'"
        " admin_epoch='0' have-quorum='1' dc-uuid='2'><configuration>"
        f"<crm_config>{''.join(draw.sets)}{options}</crm_config><nodes>{listed}</nodes>"
        f"<resources>{''.join(draw.others)}{draw.layout.format(eip=eip)}</resources>"
        f"<constraints>{''.join(draw.constraints)}</constraints>"
        f"<rsc_defaults>{defaults}</rsc_defaults></configuration><status>{states}</status></cib>"
    )


def _state(draw: Draw, number: int, node: str) -> str:
    up = node not in draw.offline
    known = "".join(draw.history.get(node, [])) if up else ""
    passing = _pairs("instance_attributes", f"{node}-t", draw.passing.get(node, {}))
    flags = "in_ccm='true' crmd='online' join='member' expected='member'"
    if not up:
        flags = "in_ccm='false' crmd='offline' join='down' expected='down'"
    return (
        f"<node_state id='{number}' uname='{node}' {flags}>"
        f"<transient_attributes id='{number}'>{passing}</transient_attributes>"
        f"<lrm id='{number}'><lrm_resources>{known}</lrm_resources></lrm></node_state>"
    )


def _meta(name: str, values: dict[str, str]) -> str:
    return _pairs("meta_attributes", f"{name}-m", values)


def _used(name: str, utilization: dict[str, str]) -> str:
    values = {"memory": utilization[name]} if name in utilization else {}
    return _pairs("utilization", f"{name}-u", values) if values else ""


def _pairs(tag: str, identity: str, values: dict[str, str]) -> str:
    inner = "".join(
        f"<nvpair id='{identity}-{number}' name='{name}' value='{value}'/>"
        for number, (name, value) in enumerate(values.items())
    )
    return f"<{tag} id='{identity}'>{inner}</{tag}>"
