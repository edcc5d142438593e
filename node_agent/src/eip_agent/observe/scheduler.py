"""Asks Pacemaker's own scheduler what it would do if nodes failed.

Rules, templates, scores, fail counts, bans, groups and colocations are for Pacemaker to weigh, and
so is fencing. A command that fails leaves the answer unknown, with its reason, and never makes it a
yes or a no.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterable, Mapping

from eip_contract.report import ReasonCode
from eip_contract.validation import NAME_PATTERN

from eip_agent.calls.commands import CommandError, check_command
from eip_agent.observe.cib import Cib, ClusterTooLargeError, parse_xml
from eip_agent.observe.fencing import FencingForecast
from eip_agent.observe.pacemaker import parse_crm_mon
from eip_agent.observe.quorum import is_quorate_without
from eip_agent.observe.roles import (
    find_assigned_nodes,
    find_group_or_self,
    find_related_names,
    find_running_nodes,
)
from eip_agent.observe.simulating import (
    Scenario,
    Simulation,
    check_cib_complete,
    failed_starts,
    remotes,
)
from eip_agent.observe.ties import tied_to
from eip_agent.observe.why_not import Reason, failure_of, why_not
from eip_agent.remember.sight import Placement

_LONGEST_TEXT, _MOST_SUSPECTS = 120, 4
_MAYBE_PROMOTED = Reason(
    ReasonCode.PROMOTION_UNKNOWN,
    "it would start; whether it is promoted then is for its resource agent",
)
_STOPPED = Reason(ReasonCode.LEFT_STOPPED, "Pacemaker's scheduler would leave it stopped")
_NO_SUCH, _USAGE = 105, 64
"""`crm_resource`'s exit status for a resource that there is not, and for options that are new."""


def predict_placements(cib: Cib, holders: Mapping[str, str]) -> dict[str, Placement]:
    """What the scheduler would make of each watched resource; raises what `Cib` does.

    `holders` has by resource the node that holds its address, where that is known.
    """
    check_cib_complete(cib.root)
    question = _Question(cib, holders)
    return {name: question.chance(name) for name in cib.settings.resources}


def build_unknown_placements(resources: Iterable[str], error: Exception) -> dict[str, Placement]:
    """Return an unknown result for each resource, with the error as its reason."""
    is_too_large = isinstance(error, ClusterTooLargeError)
    code = ReasonCode.CLUSTER_TOO_LARGE if is_too_large else ReasonCode.SCHEDULER_UNAVAILABLE
    return dict.fromkeys(resources, Placement(why_not=_printable(str(error)), reason_code=code))


class _Question:
    """One copy of the CIB, and what it comes to in each case that is asked for."""

    def __init__(self, cib: Cib, holders: Mapping[str, str]) -> None:
        self._cib, self._holders, settings = cib, holders, cib.settings
        self._root = cib.shown
        self._view = parse_crm_mon(cib.crm_mon, settings.node_name, settings.resources)
        if self._view.state in ("offline", "unknown"):
            raise CommandError(f"crm_mon does not say how {settings.node_name} is")
        # What starts and stops with a resource has to run as well.
        self._parts = {name: self._parts_of(name) for name in settings.resources}
        self._simulation = Simulation(cib, self._root, set().union(*self._parts.values()))
        self._fencers = FencingForecast(self._simulation)
        # It exits with an error where the cluster is not quorate, which is an answer too.
        self._quorumtool = check_command(settings.corosync_quorumtool, "-s", good=(0, 1, 2)).output

    def _parts_of(self, name: str) -> tuple[str, ...]:
        """A resource, its group, and what is tied to it and runs with it now."""
        whole = find_group_or_self(self._root, name)
        query = "--resource", name, "--stack", "--output-as=xml"
        done = self._cib.ask(self._cib.settings.crm_resource, *query, good=(0, _NO_SUCH, _USAGE))
        # Pacemaker 2.0 cannot say it so: there only the group counts.
        text = "" if done.status == _USAGE else done.output
        stack = parse_xml(text or "<none/>", "crm_resource")
        tied = tied_to(find_related_names(self._root, name), stack)
        here = find_running_nodes(self._root, name)
        return (
            name,
            whole,
            *sorted(each for each in tied if here & find_running_nodes(self._root, each)),
        )

    def chance(self, name: str) -> Placement:
        """What would become of one resource."""
        could_run, why_here = self._could_run(name)
        next_node, why = self._next(name)
        reason = why_here or why
        if reason is None:
            return Placement(could_run, next_node)
        return Placement(could_run, next_node, _printable(reason.message), reason.code)

    def _could_run(self, name: str) -> tuple[bool | None, Reason | None]:
        """Whether it would run on this node alone, or beside the nodes that a failover leaves.

        As if quorate and as if the others were fenced: this is about the node. What the rest can do
        without others is for `_next`.
        """
        node, parts = self._cib.settings.node_name, self._parts[name]
        alone = Scenario(frozenset(self._view.members) - {node}, True, aside=remotes(self._root))
        for case in (alone, dataclasses.replace(alone, failed=self._lost(name)[0] - {node})):
            if all(node in self._simulation.after(case).running[each] for each in parts):
                why = self._fails_again(parts, case, node)
                return (None, why) if why else (True, None)
        found = self._simulation.after(alone)
        missing = [each for each in parts if node not in found.running[each]]
        if all(node in found.hoped[each] for each in parts):
            return None, _MAYBE_PROMOTED
        reasons = {each: why_not(self._root, each, node) for each in missing}
        part = min(missing, key=lambda each: reasons[each].code is ReasonCode.LEFT_STOPPED)
        if part in parts[:2]:
            return False, reasons[part]
        code, message = reasons[part]
        if code is ReasonCode.BANNED_BY_COMMAND:
            code = ReasonCode.DEPENDENCY_BANNED_BY_COMMAND
        return False, Reason(code, f"{part} has to run with it: {message}")

    def _fails_again(self, names: Iterable[str], case: Scenario, node: str) -> Reason | None:
        """What may keep them from running on a node: a start that has failed, and is tried again.

        The simulation lets each start succeed. Of several, one that does so alone is named.
        """
        failed = sorted(failed_starts(self._root), key=lambda each: (each[1] != node, each))
        if not failed or self._runs_without(failed, names, case, node):
            return None
        alone = (
            e for e in failed[:_MOST_SUSPECTS] if not self._runs_without([e], names, case, node)
        )
        return failure_of(self._root, *next(alone, failed[0]))

    def _runs_without(
        self, banned: Iterable[tuple[str, str]], names: Iterable[str], case: Scenario, node: str
    ) -> bool:
        """Whether they run on a node in a case where these have failed for good."""
        found = self._simulation.after(dataclasses.replace(case, banned=frozenset(banned)))
        return all(node in found.running[name] for name in names)

    def _next(self, name: str) -> tuple[str | None, Reason | None]:
        """Where it would be without the node that the address is lost with; else why not."""
        failed, unclear = self._lost(name)
        if unclear:
            return None, unclear
        ids = [self._view.node_ids.get(node, 0) for node in failed]
        quorate = is_quorate_without(self._quorumtool, ids) if failed else self._view.quorate
        cases = (True, False) if quorate is None else (quorate,)
        found = [self._placed(name, Scenario(failed, case)) for case in cases]
        without = f"without {' and '.join(sorted(failed))}, " if failed else ""
        if len({place for place, _ in found}) > 1:
            message = f"{without}it depends on the quorum, of which Corosync says too little"
            return None, Reason(ReasonCode.QUORUM_UNKNOWN, message)
        place, why = found[0]
        if quorate is False and why and why.code is ReasonCode.LEFT_STOPPED:
            return "", Reason(ReasonCode.NO_QUORUM, f"{without}the cluster would not be quorate")
        return place, why

    def _lost(self, name: str) -> tuple[frozenset[str], Reason | None]:
        """The node whose loss is the question, none if it is lost; or why that is not clear."""
        members, holder = frozenset(self._view.members), self._holders.get(name, "")
        if holder in self._view.node_ids:
            return members & {holder}, None
        placed = (
            find_running_nodes(self._root, name) or find_assigned_nodes(self._root, name)
        ) & members
        if len(placed) > 1:
            where = " and ".join(sorted(placed))
            why = f"it is on {where}, and which of them holds the address is not known"
            return frozenset(), Reason(ReasonCode.ACTIVE_NODE_UNKNOWN, why)
        return placed, None

    def _placed(self, name: str, case: Scenario) -> tuple[str | None, Reason | None]:
        found = self._simulation.after(case)
        places, hoped = found.running[name], found.hoped[name]
        if not places:
            return (None, _MAYBE_PROMOTED) if hoped else ("", _STOPPED)
        place = min(places)
        if not NAME_PATTERN.match(place):
            message = "it would run on a node whose name no report can carry"
            return None, Reason(ReasonCode.NODE_NAME_UNSUPPORTED, message)
        fenced, why = self._fencers.fence(case)
        if not fenced:
            return (None if fenced is None else ""), why
        why = self._fails_again((name,), case, place)
        return (None, why) if why else (place, None)


def _printable(text: str) -> str:
    """As a report may carry it: printable ASCII, and not longer than it may be."""
    plain = re.sub(r"[^\x20-\x7e]", "?", text)
    return plain if len(plain) <= _LONGEST_TEXT else f"{plain[: _LONGEST_TEXT - 3]}..."
