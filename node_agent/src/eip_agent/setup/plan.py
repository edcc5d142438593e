"""What is left to change in a CIB. A plan comes from the CIB alone, so it resumes by itself."""

from __future__ import annotations

import base64
import copy
import re
import xml.etree.ElementTree as ET
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from eip_agent.doctor.alerts import ALERT_AGENT
from eip_agent.setup.shells import Command, spelled

AWSEIP, MOVE_IP, NOTHING, NONE = "awseip", "aws-vpc-move-ip", "nothing", "none"
_REPLACED = "eip-agent-replaced"
"""A meta attribute with the former definition. It is in the CIB, where every node finds it."""
_OWN_OPERATIONS = {"start": ("0s", "60s"), "stop": ("0s", "20s"), "monitor": ("10s", "20s")}
_OLD_OPERATIONS = {"start": ("0s", "180s"), "stop": ("0s", "180s"), "monitor": ("60s", "60s")}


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
        return not self.kind(name) or (self.kind(name) == "ours" and self._former(name) is None)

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
            if top.tag in ("primitive", "group") or _is_promotable(top)
        ]
        if len(names) > 1:
            raise RefusedError(
                f"Several resources could need the address: {', '.join(names)}.\n"
                f"Type: eip-agent setup --with {names[0]}    (or another one, or none)"
            )
        return names[0] if names else NONE

    def coming(self, service: str) -> Iterator[Command]:
        """The way in. New addresses are tied to `service`; with "" nothing is being set up."""
        self._refuse_other_movers()
        if not self._alerts():
            yield self._do("alert", ALERT_AGENT)
        for name in self.resources:
            if not self.kind(name):
                yield self._do("address", name)
            if service and self.needs_local(name) and not self.kind(local_of(name)):
                yield self._do("local", local_of(name), self._local_parameters(name))
            if self.kind(name) in (AWSEIP, MOVE_IP):
                yield _replace(self._ours_instead_of(name))
        if service:
            yield from self._tied(service)

    def needs_local(self, name: str) -> bool:
        """Whether it is an overlay address that no IPaddr2 of the user's own puts on the node."""
        address = self.addresses[name]
        theirs = (
            parameters(each).get("ip")
            for each in self.cib.iterfind("configuration/resources//primitive[@type='IPaddr2']")
            if each.get("id") != local_of(name)
        )
        is_ours = self.kind(name) in ("", "ours", MOVE_IP)
        return is_ours and bool(_tables(address)) and address["public_ip"] not in theirs

    def leaving(self, to: str) -> Iterator[Command]:
        """The way out; "" is back to what each resource replaced."""
        for name in self.resources:
            successor = self.successor(name, to)
            if self.kind(name) == "ours":
                yield self._do("delete", name) if successor is None else _replace(successor)
            kind = self.kind(name) if successor is None else successor.get("type")
            if kind == MOVE_IP and self.kind(local_of(name)):
                yield self._do("delete", local_of(name))
        yield from (self._do("no alert", alert.get("id", "")) for alert in self._alerts())

    def successor(self, name: str, to: str) -> ET.Element | None:
        """The definition that takes the place of our resource, if any does.

        Raises:
            RefusedError: that agent cannot move this kind of address.
        """
        if self.kind(name) != "ours" or to == NOTHING:
            return None
        former, address = self._former(name), self.addresses.get(name)
        if former is None and to:
            kinds = {MOVE_IP if _tables(each) else AWSEIP for each in self.addresses.values()}
            if address is None or to not in kinds:
                raise RefusedError(
                    f"The agent does not know {name} as an address that {to} can move.\n"
                    "Type: eip-agent status"
                )
            former = self._old_agent(name, address)
        if former is not None and self.options:
            _set(former, "instance_attributes", self.options)
        return former

    def _do(self, change: str, *words: str | list[str]) -> Command:
        return spelled(self.shell, change, *words)

    def _alerts(self) -> list[ET.Element]:
        return self.cib.findall(f"configuration/alerts/alert[@path='{ALERT_AGENT}']")

    def _refuse_other_movers(self) -> None:
        """Two that move one address would fight, and one that is replaced must not lose any."""
        for old in self.cib.iterfind("configuration/resources//primitive"):
            its, given = old.get("id", ""), parameters(old)
            ip = given.get("elastic_ip") or given.get("ip") or given.get("address")
            for name in self.resources if old.get("type") in (AWSEIP, MOVE_IP) else ():
                address, tables = self.addresses[name], given.get("routing_table", "")
                lost = set(filter(None, tables.split(","))) - set(_tables(address))
                if (its == name) != (ip == address["public_ip"]) or (its == name and lost):
                    more = "".join(
                        f" --route-table {table}" for table in tables.split(",") if table
                    )
                    raise RefusedError(
                        f"Pacemaker has {its} for {ip}, but the arbiter has {name} for "
                        f"{' '.join([address['public_ip'], *_tables(address)])}.\n"
                        f"Type on your machine: eip-arbiter join --address {ip} "
                        f"--resource {its}{more}"
                    )

    def _tied(self, service: str) -> Iterator[Command]:
        """Puts what is new where the service is: into its group, or else by constraints."""
        target, new = self.find(service), [name for name in self.resources if self.is_new(name)]
        groups = {name: self._group_of(name) for name in self.resources}
        loose = [name for name in new if not groups[name]]
        locals_ = [name for name in self.resources if self.needs_local(name)]
        if target is None and service != NONE:
            raise RefusedError(f"Pacemaker has no resource {service}.\nType: crm_mon -1")
        if target is None and len(loose) + len(set(loose) & set(locals_)) > 1:
            yield self._do("group", "service", loose)
            groups.update(dict.fromkeys(loose, "service"))
        for name in loose if target is not None else ():
            if target is not None and target.tag == "group":
                first = target.findall("primitive")[0].get("id", "")
                yield self._do("into", service, name, "before", first)
                groups[name] = service
            elif target is not None and _is_promotable(target):
                yield from self._constraint("with promoted", name, service)
            else:
                yield from self._constraint("with", service, name)
                yield from self._constraint("then", name, service)
        for name in locals_:
            if not groups[name]:
                # Before it, so that whatever is ordered after it finds both.
                yield from self._constraint("with", local_of(name), name)
                yield from self._constraint("then", local_of(name), name)
            elif not self._group_of(local_of(name)):
                yield self._do("into", groups[name], local_of(name), "after", name)
        members = [m for g in groups.values() for m in self._members(g) if m not in groups]
        yield from self._kept_good([*members, *map(local_of, locals_)])

    def _kept_good(self, names: list[str]) -> Iterator[Command]:
        """After a split-brain, Pacemaker would restart the good copy too; 2.1.3 knows better."""
        version = self.cib.find("configuration/crm_config//nvpair[@name='dc-version']")
        numbers = ("" if version is None else version.get("value", "")).partition("-")[0]
        is_able = [int(n) for n in re.findall("[0-9]+", numbers)[:3]]
        said = ".//nvpair[@name='multiple-active']"
        if is_able < [2, 1, 3] or self.cib.find(f"configuration/rsc_defaults/{said}") is not None:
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
        ip, nic = (
            self.addresses[name]["public_ip"],
            old.get("interface", "eth0" if old else self.nic),
        )
        given = {"ip": ip, "cidr_netmask": "128" if ":" in ip else "32", "nic": nic}
        given |= {"iflabel": old.get("iflabel", ""), **self.options}
        if not given["nic"] or ip.startswith("pl-"):
            raise RefusedError(
                f"It is not clear which address {name} needs on which network interface.\n"
                "Type, for example: eip-agent setup --option nic=ens5"
            )
        return [f"{key}={value}" for key, value in given.items() if value]

    def _ours_instead_of(self, name: str) -> ET.Element:
        """With the same id and meta attributes, so that all which refers to it stays true."""
        old = copy.deepcopy(self.find(name))
        assert old is not None  # noqa: S101 - it has a kind
        for each in old.iter():
            each.text = each.tail = None
        ours = _primitive(name, "eip-arbiter", "eip", _OWN_OPERATIONS)
        ours.extend(copy.deepcopy(e) for e in old if e.tag in ("meta_attributes", "utilization"))
        former = base64.b64encode(ET.tostring(old)).decode()
        _set(ours, "meta_attributes", {"multiple-active": "block", _REPLACED: former})
        return ours

    def _former(self, name: str) -> ET.Element | None:
        kept = self.cib.find(f".//primitive[@id='{name}']/*/nvpair[@name='{_REPLACED}']")
        try:
            return None if kept is None else ET.fromstring(base64.b64decode(kept.get("value", "")))  # noqa: S314 - from the CIB
        except (ValueError, ET.ParseError):
            return None

    def _old_agent(self, name: str, address: Mapping[str, Any]) -> ET.Element:
        ip, tables = address["public_ip"], ",".join(_tables(address))
        made = _primitive(name, "heartbeat", MOVE_IP if tables else AWSEIP, _OLD_OPERATIONS)
        nic = parameters(self.find(local_of(name))).get("nic", self.nic)
        routes = {"ip": ip, "routing_table": tables, "interface": nic}
        elastic = {"elastic_ip": ip, "allocation_id": address["allocation_id"]}
        _set(made, "instance_attributes", routes if tables else elastic)
        return made


def local_of(name: str) -> str:
    """The resource that puts an overlay address on the node's interface."""
    return f"{name}-local"


def parameters(primitive: ET.Element | None) -> dict[str, str]:
    """A resource's own parameters."""
    pairs = () if primitive is None else primitive.iterfind("instance_attributes/nvpair")
    return {pair.get("name", ""): pair.get("value", "") for pair in pairs}


def _tables(address: Mapping[str, Any]) -> list[str]:
    """The route tables of an overlay address; none of an Elastic IP."""
    tables = str(address["allocation_id"]).partition(":")[0]
    return tables.split(",") if tables.startswith("rtb-") else []


def _is_promotable(top: ET.Element) -> bool:
    says = top.find("meta_attributes/nvpair[@name='promotable'][@value='true']")
    return top.tag == "master" or says is not None


def _primitive(
    name: str, provider: str, kind: str, operations: Mapping[str, tuple[str, str]]
) -> ET.Element:
    made = ET.Element("primitive", {"id": name, "class": "ocf", "provider": provider, "type": kind})
    those = ET.SubElement(made, "operations")
    for task, (interval, timeout) in operations.items():
        its = f"{name}-{task}-interval-{interval}"
        ET.SubElement(those, "op", id=its, name=task, interval=interval, timeout=timeout)
    return made


def _set(primitive: ET.Element, section: str, values: Mapping[str, str]) -> None:
    those = primitive.find(section)
    if those is None:
        those = ET.SubElement(primitive, section, id=f"{primitive.get('id')}-{section}")
    those[:] = [pair for pair in those if pair.get("name") not in values]
    for name, value in values.items():
        ET.SubElement(those, "nvpair", id=f"{those.get('id')}-{name}", name=name, value=value)


def _replace(primitive: ET.Element) -> Command:
    """Neither shell changes a resource's agent: they delete it, and its constraints with it."""
    text = ET.tostring(primitive, "unicode")
    return ["cibadmin", "--replace", "--scope", "resources", "--xml-text", text]
