"""Which commands are left for this node, in their order.

Everything changes in maintenance mode. A node attribute says that this maintenance is ours. Each
node adopts the addresses that it has, since only there they need not move for it.
"""

from __future__ import annotations

import argparse
import shlex
import xml.etree.ElementTree as ET
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from eip_agent.doctor.resources import TRUE_VALUES
from eip_agent.observe.roles import find_assigned_nodes, get_base_name
from eip_agent.setup.definitions import AWSEIP, MOVE_IP
from eip_agent.setup.plan import NONE, NOTHING, Plan, RefusedError, is_promotable, local_of
from eip_agent.setup.shells import Command, spelled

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
