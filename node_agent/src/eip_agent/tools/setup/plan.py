"""The changes that a CIB still needs, as `pcs` and `crm` commands.

Each change of Pacemaker's configuration, as `pcs` and as `crm` spell it.

Resources as XML: ours in the place of an old agent, and the old agent again.

What is left to change in a CIB. A plan comes from the CIB alone, so it resumes by itself.

Which commands are left for this node, in their order.

Everything changes in maintenance mode. A node attribute says that this maintenance is ours. Each
node adopts the addresses that it has, since only there they need not move for it.
"""

from __future__ import annotations

import argparse
import base64
import copy
import itertools
import re
import shlex
import xml.etree.ElementTree as ET
from collections.abc import Generator, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from eip_agent.pacemaker.crm_mon import find_assigned_nodes, get_base_name
from eip_agent.tools.doctor.resources import ALERT_AGENT, TRUE_VALUES

Command = list[str]
SHELLS = ("pcs", "crm")

_OURS, _BLOCK = "ocf:eip-arbiter:eip op start timeout=60s", "meta multiple-active=block"
_SPELLED = {
    "maintenance": (
        "pcs property set maintenance-mode={0}",
        "crm configure property maintenance-mode={0}",
    ),
    "alert": ("pcs alert create id=eip-agent path={0}", "crm configure alert eip-agent {0}"),
    "no alert": ("pcs alert remove {0}", "crm configure delete {0}"),
    "address": (
        f"pcs resource create {{0}} {_OURS} monitor interval=10s {_BLOCK}",
        f"crm configure primitive {{0}} {_OURS} interval=0 op monitor interval=10s {_BLOCK}",
    ),
    "local": (
        "pcs resource create {0} ocf:heartbeat:IPaddr2 {1} op monitor interval=10s",
        "crm configure primitive {0} ocf:heartbeat:IPaddr2 params {1} op monitor interval=10s",
    ),
    "keep the good copy": (
        "pcs resource meta {0} multiple-active=stop_unexpected",
        "crm resource meta {0} set multiple-active stop_unexpected",
    ),
    "group": ("pcs resource group add {0} {1}", "crm configure group {0} {1}"),
    "into": (
        "pcs resource group add {0} {1} --{2} {3}",
        "crm configure modgroup {0} add {1} {2} {3}",
    ),
    "with": (
        "pcs constraint colocation add {1} with {2} id={0}",
        "crm configure colocation {0} inf: {1} {2}",
    ),
    "with promoted": (
        "pcs constraint colocation add {1} with Promoted {2} id={0}",
        "crm configure colocation {0} inf: {1} {2}:Promoted",
    ),
    "then": (
        "pcs constraint order {1} then {2} id={0}",
        "crm configure order {0} Mandatory: {1} {2}",
    ),
    "sync": ("pcs cluster sync corosync", "crm corosync push"),
    # Without `--force`, both would stop it first.
    "delete": ("pcs resource delete --force {0}", "crm --force configure delete {0}"),
}


def spelled(shell: str, change: str, *words: str | list[str]) -> Command:
    """The command for a change; a list among the `last_actions` stands for several."""
    quoted = (shlex.join([word] if isinstance(word, str) else word) for word in words)
    return shlex.split(_SPELLED[change][SHELLS.index(shell)].format(*quoted))


AWSEIP, MOVE_IP = "awseip", "aws-vpc-move-ip"
_REPLACED = "eip-agent-replaced"
"""A meta attribute with the former definition. It is in the CIB, where every node finds it."""
_OWN_OPERATIONS = {"start": ("0s", "60s"), "stop": ("0s", "20s"), "monitor": ("10s", "20s")}
_OLD_OPERATIONS = {"start": ("0s", "180s"), "stop": ("0s", "180s"), "monitor": ("60s", "120s")}


def parameters(primitive: ET.Element | None) -> dict[str, str]:
    """A resource's own parameters."""
    pairs = () if primitive is None else primitive.iterfind("instance_attributes/nvpair")
    return {pair.get("name", ""): pair.get("value", "") for pair in pairs}


def tables_of(address: Mapping[str, Any]) -> list[str]:
    """The route tables of an overlay address in the agent's status; none of an Elastic IP."""
    tables = str(address["allocation_id"]).partition(":")[0]
    return tables.split(",") if tables.startswith("rtb-") else []


def ours_instead_of(primitive: Any) -> ET.Element:
    """With the same id and meta attributes, so that all which refers to it stays true."""
    old = copy.deepcopy(primitive)
    for each in old.iter():
        each.text = each.tail = None
    ours = _primitive(old.get("id"), "eip-arbiter", "eip", _OWN_OPERATIONS)
    ours.extend(copy.deepcopy(e) for e in old if e.tag in ("meta_attributes", "utilization"))
    kept = base64.b64encode(ET.tostring(old)).decode()
    return _set(ours, "meta_attributes", {"multiple-active": "block", _REPLACED: kept})


def former(ours: ET.Element | None) -> ET.Element | None:
    """What a resource replaced. Whoever may write a meta attribute must not choose any agent."""
    kept = None if ours is None else ours.find(f"meta_attributes/nvpair[@name='{_REPLACED}']")
    if ours is None or kept is None:
        return None
    try:
        old = ET.fromstring(base64.b64decode(kept.get("value", "")))  # noqa: S314 - from the CIB
    except (ValueError, ET.ParseError):
        return None
    said = old.tag, old.get("id"), old.get("class"), old.get("provider")
    is_old = said == ("primitive", ours.get("id"), "ocf", "heartbeat")
    return old if is_old and old.get("type") in (AWSEIP, MOVE_IP) else None


def old_agent(name: str, address: Mapping[str, Any], nic: str) -> ET.Element:
    """The one of the two that moves such an address."""
    ip, is_overlay = address["address"], bool(tables_of(address))
    made = _primitive(name, "heartbeat", MOVE_IP if is_overlay else AWSEIP, _OLD_OPERATIONS)
    elastic = {"elastic_ip": ip, "allocation_id": address["allocation_id"]}
    return with_parameters(made, {"ip": ip, "interface": nic} if is_overlay else elastic)


def with_parameters(primitive: ET.Element, values: Mapping[str, str]) -> ET.Element:
    """Sets them, and gives the same resource."""
    return _set(primitive, "instance_attributes", values)


def replacing(primitive: ET.Element) -> list[str]:
    """Neither shell changes a resource's agent: they delete it, and its constraints with it."""
    text = ET.tostring(primitive, "unicode")
    return ["cibadmin", "--replace", "--scope", "resources", "--xml-text", text]


def _primitive(
    name: str, provider: str, kind: str, operations: Mapping[str, tuple[str, str]]
) -> ET.Element:
    made = ET.Element("primitive", {"id": name, "class": "ocf", "provider": provider, "type": kind})
    those = ET.SubElement(made, "operations")
    for task, (interval, timeout) in operations.items():
        its = f"{name}-{task}-interval-{interval}"
        ET.SubElement(those, "op", id=its, name=task, interval=interval, timeout=timeout)
    return made


def _set(primitive: ET.Element, section: str, values: Mapping[str, str]) -> ET.Element:
    those = primitive.find(section)
    if those is None:
        those = ET.SubElement(primitive, section, id=f"{primitive.get('id')}-{section}")
    those[:] = [pair for pair in those if pair.get("name") not in values]
    for name, value in values.items():
        ET.SubElement(those, "nvpair", id=f"{those.get('id')}-{name}", name=name, value=value)
    return primitive


NOTHING, NONE = "nothing", "none"


class RefusedError(Exception):
    """Why it cannot go on, and what to do."""


@dataclass(frozen=True)
class Plan:
    """`addresses`: by resource, as the agent's status has them. `options`: of `--option`."""

    cib: ET.Element
    resources: Sequence[str]
    addresses: Mapping[str, Mapping[str, Any]]
    shell: str
    nic: str = ""
    options: Mapping[str, str] = field(default_factory=dict)
    cluster_id: str = ""

    def find(self, name: str) -> ET.Element | None:
        """The resource or constraint with this id."""
        return self.cib.find(f"configuration//*[@id='{name}']")

    def kind(self, name: str) -> str:
        """`ours`, else the type of its resource agent, else its tag; "" if there is none."""
        found = self.find(name)
        if found is None:
            return ""
        return "ours" if found.get("provider") == "eip-arbiter" else found.get("type", found.tag)

    def is_new(self, name: str) -> bool:
        """Whether it takes no other resource's place, and so has to be tied to the service."""
        return not self.kind(name) or (
            self.kind(name) == "ours" and former(self.find(name)) is None
        )

    def service(self) -> str:
        """The one resource that needs a new address.

        Raises:
            RefusedError: there are several.
        """
        own = {*self.resources, *map(local_of, self.resources)}
        names = [
            top.get("id", "")
            for top in self.cib.iterfind("configuration/resources/*")
            if top.get("class") != "stonith" and top.get("id") not in own
            if top.tag in ("primitive", "group") or is_promotable(top)
        ]
        if len(names) > 1:
            raise RefusedError(
                f"Several resources could need the address: {', '.join(names)}.\n"
                f"Type: eip-agent setup --with {names[0]}    (or another one, or none)"
            )
        return names[0] if names else NONE

    def coming(self, service: str) -> Iterator[Command]:
        """The way in. New addresses are tied to `service`; with "" nothing is being set up."""
        if not self._alerts():
            yield self._do("alert", ALERT_AGENT)
        for name in self.resources:
            if not self.kind(name):
                yield self._do("address", name)
            if service and self.needs_local(name) and not self.kind(local_of(name)):
                yield self._do("local", local_of(name), self._local_parameters(name))
            if self.kind(name) in (AWSEIP, MOVE_IP):
                yield replacing(ours_instead_of(self.find(name)))
        if service:
            yield from self.ties(service)

    def needs_local(self, name: str) -> bool:
        """Whether it is an overlay address that no IPaddr2 of the user's own puts on the node."""
        address = self.addresses[name]
        theirs = (
            parameters(each).get("ip")
            for each in self.cib.iterfind("configuration/resources//primitive[@type='IPaddr2']")
            if each.get("id") != local_of(name)
        )
        is_ours = self.kind(name) in ("", "ours", MOVE_IP)
        return is_ours and bool(tables_of(address)) and address["address"] not in theirs

    def leaving(self, to: str) -> Iterator[Command]:
        """The way out; "" is back to what each resource replaced."""
        for name in self.resources:
            successor = self.successor(name, to)
            if self.kind(name) == "ours":
                yield self._do("delete", name) if successor is None else replacing(successor)
            kind = self.kind(name) if successor is None else successor.get("type")
            if kind == MOVE_IP and self.kind(local_of(name)):
                yield self._do("delete", local_of(name))

    def without_alerts(self) -> list[Command]:
        """The last of the way out."""
        return [self._do("no alert", alert.get("id", "")) for alert in self._alerts()]

    def successor(self, name: str, to: str) -> ET.Element | None:
        """The definition that takes the place of our resource, if any does.

        Raises:
            RefusedError: it is not said which, or that agent cannot move this address.
        """
        if self.kind(name) != "ours" or to == NOTHING:
            return None
        made, address = former(self.find(name)), self.addresses.get(name)
        if made is None and not to:
            raise RefusedError(
                f"{name} replaced no other agent. Without one, its address stays on this node.\n"
                f"Type: eip-agent setup --leave {NOTHING}    (or {AWSEIP}, or {MOVE_IP})"
            )
        if made is None:
            kinds = {MOVE_IP if tables_of(each) else AWSEIP for each in self.addresses.values()}
            if address is None or to not in kinds:
                raise RefusedError(
                    f"The agent does not know {name} as an address that {to} can move.\n"
                    "Type: eip-agent status"
                )
            is_second = not tables_of(address) and address["private_ip_index"]
            if is_second and "private_ip_address" not in self.options:
                raise RefusedError(
                    f"{name} is on a secondary private address, which awseip has to be told.\n"
                    "Add: --option private_ip_address=ADDRESS"
                )
            nic = parameters(self.find(local_of(name))).get("nic", self.nic)
            made = old_agent(name, address, nic)
        # Tables may have been added since.
        tables = ",".join(tables_of(address)) if address else ""
        return with_parameters(
            made, {**({"routing_table": tables} if tables else {}), **self.options}
        )

    def _do(self, change: str, *words: str | list[str]) -> Command:
        return spelled(self.shell, change, *words)

    def _alerts(self) -> list[ET.Element]:
        return self.cib.findall(f"configuration/alerts/alert[@path='{ALERT_AGENT}']")

    def refuse_other_movers(self) -> None:
        """Two that move one address would fight, and one that is replaced must not lose any."""
        every = self.cib.iterfind("configuration/resources//primitive")
        olds = {p.get("id", ""): parameters(p) for p in every if p.get("type") in (AWSEIP, MOVE_IP)}
        ips = {
            its: g.get("elastic_ip") or g.get("ip") or g.get("address") for its, g in olds.items()
        }
        for (its, ip), name in itertools.product(ips.items(), self.resources):
            address, twins = self.addresses[name], [one for one in ips if ips[one] == ip]
            tables = list(filter(None, olds[its].get("routing_table", "").split(",")))
            if twins[1:] and ip == address["address"]:
                raise RefusedError(f"{' and '.join(twins)} all move {ip}.\nMake them one first.")
            is_lost = its == name and not set(tables) <= set(tables_of(address))
            if is_lost or (its == name) != (ip == address["address"]):
                more = "".join(f" --route-table {table}" for table in tables)
                raise RefusedError(
                    f"Pacemaker has {its} for {ip}, but the arbiter has {name} for "
                    f"{' '.join([address['address'], *tables_of(address)])}.\n"
                    f"Type on your machine: eip-arbiter join {self.cluster_id} --address {ip} "
                    f"--resource {its}{more}"
                )

    def ties(self, service: str) -> Iterator[Command]:
        """Yield the commands that place the addresses, then those that set `multiple-active`."""
        neighbors = yield from self._place_with(service)
        yield from self._kept_good(neighbors)

    def needs_ties(self, service: str) -> bool:
        """Return True if a group or a constraint is missing between an address and the service."""
        return any(self._place_with(service))

    def _place_with(self, service: str) -> Generator[Command, None, list[str]]:
        """Put each new address where the service is: into its group, or else by constraints.

        Returns:
            The other resources that start and stop with the addresses.

        Raises:
            RefusedError: there is no such service.
        """
        target, new = self.find(service), [name for name in self.resources if self.is_new(name)]
        groups = {name: self._group_of(name) for name in self.resources}
        loose = [name for name in new if not groups[name]]
        locals_ = [name for name in self.resources if self.needs_local(name)]
        if target is None and service != NONE:
            raise RefusedError(f"Pacemaker has no resource {service}.\nType: crm_mon -1")
        if target is None and len(loose) + len(set(loose) & set(locals_)) > 1:
            yield self._do("group", "service", loose)
            groups.update(dict.fromkeys(loose, "service"))
        for name in dict.fromkeys(groups[each] or each for each in new):
            if target is None or service in (name, *self._members(name)):
                continue
            if target.tag == "group" and name in loose:
                yield self._do("into", service, name, "before", self._members(service)[0])
                groups[name] = service
            elif target.tag in ("group", "primitive"):
                yield from self._constraint("with", service, name)
                yield from self._constraint("then", name, service)
            else:
                how = "with promoted" if is_promotable(target) else "with"
                yield from self._constraint(how, name, service)
        for name in locals_:
            if not groups[name]:
                # Before it, so that whatever is ordered after it finds both.
                yield from self._constraint("with", local_of(name), name)
                yield from self._constraint("then", local_of(name), name)
            elif not self._group_of(local_of(name)):
                yield self._do("into", groups[name], local_of(name), "after", name)
        members = [m for g in groups.values() for m in self._members(g) if m not in groups]
        return [*members, *map(local_of, locals_)]

    def _kept_good(self, names: list[str]) -> Iterator[Command]:
        """After a split-brain, only the second copy is to stop. That needs Pacemaker 2.1.3."""
        version = self.cib.find("configuration/crm_config//nvpair[@name='dc-version']")
        numbers = ("" if version is None else version.get("value", "")).partition("-")[0]
        release = [int(n) for n in re.findall("[0-9]+", numbers)[:3]]
        said = ".//nvpair[@name='multiple-active']"
        if release < [2, 1, 3] or self.cib.find(f"configuration/rsc_defaults/{said}") is not None:
            return
        for name in dict.fromkeys(names):
            if (found := self.find(name)) is None or found.find(said) is None:
                yield self._do("keep the good copy", name)

    def _constraint(self, how: str, first: str, second: str) -> Iterator[Command]:
        name = f"{first}-{how.partition(' ')[0]}-{second}"
        if self.find(name) is None:
            yield self._do(how, name, first, second)

    def _group_of(self, name: str) -> str:
        group = self.cib.find(f"configuration/resources//group/primitive[@id='{name}']/..")
        return "" if group is None else group.get("id", "")

    def _members(self, group: str) -> list[str]:
        found = self.cib.iterfind(f"configuration/resources//group[@id='{group}']/primitive")
        return [each.get("id", "") for each in found]

    def _local_parameters(self, name: str) -> list[str]:
        old = parameters(self.find(name)) if self.kind(name) == MOVE_IP else {}
        ip = self.addresses[name]["address"]
        nic = old.get("interface", "eth0" if old else self.nic)
        given = {"ip": ip, "cidr_netmask": "128" if ":" in ip else "32", "nic": nic}
        given |= {"iflabel": old.get("iflabel", ""), **self.options}
        if not given["nic"] or given["ip"].startswith("pl-"):
            raise RefusedError(
                f"It is not clear which address {name} needs on which network interface.\n"
                "Add, for example: --option nic=ens5 --option ip=10.99.0.10"
            )
        return [f"{key}={value}" for key, value in given.items() if value]


def local_of(name: str) -> str:
    """The resource that puts an overlay address on the node's interface."""
    return f"{name}-local"


def is_promotable(top: ET.Element) -> bool:
    """Whether it is a clone with a promoted role."""
    says = top.find("meta_attributes/nvpair[@name='promotable'][@value='true']")
    return top.tag == "master" or says is not None


MAINTENANCE = "configuration/crm_config//nvpair[@name='maintenance-mode']"
_MARK, _LEAVING = "eip-agent-setup", "-"
_FRESH_SECONDS = 3600


class ElsewhereError(RefusedError):
    """It has to be run on another node."""


class Mark(NamedTuple):
    """A setup that has begun: when, for which service (or to leave), and what runs on its node."""

    node: str
    began: int
    service: str
    running: list[str]


@dataclass(frozen=True)
class Steps:
    """`before` and `after` the scheduler's word that it would leave all `running` as it is.

    `successors` must find their address here first. `elsewhere`: nodes that have more to do.
    """

    before: list[Command]
    after: list[Command]
    running: list[str] = field(default_factory=list)
    successors: list[ET.Element] = field(default_factory=list, compare=False)
    note: str = ""
    elsewhere: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class Situation:
    """`shown` is what `crm_mon` prints, `status` the agent's, `now` seconds since the epoch."""

    plan: Plan
    shown: ET.Element
    status: Mapping[str, Any]
    here: str
    now: int
    asked: argparse.Namespace

    def coming(self) -> Steps:
        """The way in."""
        plan, mark = self.plan, self._resumed()
        service = self.asked.service or (mark.service if mark and mark.service != _LEAVING else "")
        if not service:
            service = NONE if all(map(plan.kind, plan.resources)) else plan.service()
        plan.refuse_other_movers()
        left = [name for name in plan.resources if self._is_left(name, service)]
        if not (left or mark):
            return Steps([], [*plan.coming(""), *self._unmark()])
        places = {name: self._place(name, service) for name in left if not mark}
        mine = self._mine(mark, places) or list(plan.resources)
        part = replace(plan, resources=mine)
        # Where nothing runs yet, there is nothing to adopt: Pacemaker starts it afterwards.
        is_used = any(plan.addresses[name]["active_node"] or not plan.is_new(name) for name in mine)
        running = mark.running if mark else mine if is_used or service != NONE else []
        adopted = [*running, *(local_of(name) for name in running if part.needs_local(name))]
        starts = [["crm_resource", "--force-start", "--resource", name] for name in adopted]
        steps = self._around(mark, service, running, [*part.coming(service), *starts], adopted)
        if not running:
            steps.after.append(["crm_resource", "--wait"])
        new, note = ", ".join(filter(plan.is_new, mine)), "will run where {} runs."
        if service == NONE:
            note = "will be tied to no service. To tie it later: eip-agent setup --with RESOURCE"
        elsewhere = sorted({*places.values()} - {self.here})
        return replace(steps, note=new and f"{new} {note.format(service)}", elsewhere=elsewhere)

    def leaving(self, farewell: list[Command]) -> Steps:
        """The way out; `farewell` ends the agent, once no resource needs it."""
        plan, mark = self.plan, self._resumed()
        ours = [name for name in plan.resources if plan.kind(name) == "ours"]
        if not (ours or mark):
            return Steps([], [*plan.without_alerts(), *self._unmark(), *farewell])
        places = {
            name: min(find_assigned_nodes(self.shown, name), default=self.here) for name in ours
        }
        mine = self._mine(mark, places)
        running = mark.running if mark else [n for n in mine if find_assigned_nodes(self.shown, n)]
        # Who gives up a setup half way goes back to what was there: perhaps nothing.
        part, gives_up = replace(plan, resources=mine), mark and mark.service != _LEAVING
        to = self.asked.leave or (NOTHING if gives_up and all(map(plan.is_new, mine)) else "")
        # What was deleted must be forgotten too: Pacemaker would stop it as an orphan.
        known = {get_base_name(each) for each in plan.cib.iter("lrm_resource")}
        looked = [n for n in [*mine, *map(local_of, mine)] if n in known or plan.kind(n)]
        steps = self._around(mark, _LEAVING, running, list(part.leaving(to)), looked)
        successors = (part.successor(name, to) for name in running)
        elsewhere = sorted({node for name, node in places.items() if name not in mine})
        return replace(
            steps,
            after=steps.after + ([] if elsewhere else [*plan.without_alerts(), *farewell]),
            successors=[each for each in successors if each is not None],
            elsewhere=elsewhere,
        )

    def _is_left(self, name: str, service: str) -> bool:
        if self.plan.kind(name) != "ours":
            return self.plan.kind(name) in ("", AWSEIP, MOVE_IP)
        return service != NONE and replace(self.plan, resources=[name]).needs_ties(service)

    def _place(self, name: str, service: str) -> str:
        """The node that has an address and its service, or else this one."""
        target = self.plan.find(service) if self.plan.is_new(name) else None
        is_single = target is not None and (target.tag != "clone" or is_promotable(target))
        about = [each for each in [name, *([service] if is_single else [])] if self.plan.kind(each)]
        if stopped := [each for each in about if not find_assigned_nodes(self.shown, each)]:
            raise RefusedError(f"{stopped[0]} is not running.\nStart it first.")
        nodes = sorted({node for each in about for node in find_assigned_nodes(self.shown, each)})
        if nodes[1:]:
            raise RefusedError(
                f"{' and '.join(about)} run on several nodes: {', '.join(nodes)}.\n"
                "Move them to one, and type the command again."
            )
        holder = self.status["node_names"].get(self.plan.addresses[name]["active_node"])
        return str(nodes[0] if nodes else holder or self.here)

    def _mine(self, mark: Mark | None, places: Mapping[str, str]) -> list[str]:
        names = [name for name, node in places.items() if node == self.here]
        there = mark.node if mark else self.here if names else min(places.values())
        if there != self.here:
            raise ElsewhereError(f"{there} is the active node.\nType the command there first.")
        return [n for n in self.plan.resources if n in names or (mark and n in mark.running)]

    def _marks(self) -> list[Mark]:
        found = []
        for node in self.plan.cib.iterfind("configuration/nodes/node"):
            for pair in node.iterfind(f"instance_attributes/nvpair[@name='{_MARK}']"):
                began, service, *running = [*pair.get("value", "").split(), "", ""]
                at = int(began) if began.isdecimal() else 0
                found.append(Mark(node.get("uname", ""), at, service, [*filter(None, running)]))
        return found

    def _resumed(self) -> Mark | None:
        """The setup whose maintenance lasts."""
        mark = next(iter(self._marks()), None) if is_in_maintenance(self.plan.cib) else None
        if mark and self.asked.yes and self.now - mark.began > _FRESH_SECONDS:
            raise RefusedError(
                "A setup began more than an hour ago, so the maintenance mode may be somebody "
                f"else's by now.\nType the command on {mark.node}, without --yes."
            )
        return mark

    def _unmark(self) -> list[Command]:
        return [_attribute(mark.node, "--delete") for mark in self._marks()]

    def _around(
        self,
        mark: Mark | None,
        service: str,
        running: list[str],
        changes: list[Command],
        looked: list[str],
    ) -> Steps:
        """Maintenance mode around the changes; Pacemaker then finds each resource running."""
        on, off = (spelled(self.plan.shell, "maintenance", value) for value in ("true", "false"))
        if not mark and is_in_maintenance(self.plan.cib):
            end = shlex.join(off)
            raise RefusedError(f"Somebody has put the cluster in maintenance mode.\nType: {end}")
        said = " ".join([str(self.now), service, *running])
        begin = [] if mark else [*self._unmark(), _attribute(self.here, "--update", said), on]
        looks = [["crm_resource", "--refresh", "--force", "--resource", name] for name in looked]
        return Steps(begin + changes + looks, [off, _attribute(self.here, "--delete")], running)


def is_in_maintenance(cib: ET.Element) -> bool:
    """Whether the whole cluster is."""
    return any(pair.get("value", "").lower() in TRUE_VALUES for pair in cib.iterfind(MAINTENANCE))


def _attribute(node: str, *change: str) -> Command:
    return ["crm_attribute", "--node", node, "--name", _MARK, *change]
