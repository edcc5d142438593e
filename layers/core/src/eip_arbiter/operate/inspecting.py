"""The operator's verbs that only look: `list`, `history`, `plan`, `doctor`; and `break-glass`.

Each answers in words, and in fields that say the same. `events/invoke/` has a sample of each.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from typing import Any

from eip_contract.report import ResourceState

from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.arbitrate.narrating import moment
from eip_arbiter.decision import decide, readiness
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.outcome import Decision, Grant
from eip_arbiter.decision.snapshot import Address, HistoryEntry, Node, Snapshot
from eip_arbiter.fleet.survey import FleetReader
from eip_arbiter.looks import Preflight
from eip_arbiter.operate.by_hand import break_glass
from eip_arbiter.operate.checkup import ASKING_MS, Asking, checks
from eip_arbiter.operate.listing import list_clusters
from eip_arbiter.operate.operations import status
from eip_arbiter.operate.requests import RefusedError, Request, known_cluster, known_node
from eip_arbiter.ports import StoreUnansweredError

USUAL_LINES, MOST_LINES = 20, 100


@dataclass(frozen=True)
class Inspection:
    """What the verbs read from."""

    arbiter: Arbiter
    reader: FleetReader
    looks: Preflight
    region: str = ""

    def verbs(self) -> dict[str, Callable[[Mapping[str, Any]], dict[str, Any]]]:
        """The verbs by their names; each raises `RefusedError` for what it cannot answer."""
        return {
            "list": lambda payload: list_clusters(self.arbiter, self.reader, payload),
            "status": lambda payload: status(self.arbiter, payload, self.reader),
            "history": self.tell_history,
            "plan": self.plan,
            "doctor": self.doctor,
            "break-glass": lambda payload: break_glass(self.arbiter, self.region, payload),
        }

    def tell_history(self, payload: Mapping[str, Any]) -> dict[str, Any]:
        """The last moves, refusals and orders of a cluster, newest first."""
        fields = Request("history", payload)
        limit = fields.whole("limit", 1, MOST_LINES, USUAL_LINES)
        # The state first: a line that waits there now may be in the history by then, not neither.
        snapshot = known_cluster(self.arbiter.store, fields)
        try:
            lines = _with_waiting(self.reader.newest(snapshot.cluster_id, limit), snapshot)[:limit]
        except StoreUnansweredError as error:
            raise RefusedError(f"the history cannot be read: {error}") from error
        return {
            "outcome": "ok",
            "cluster": snapshot.cluster_id,
            "lines": [
                {
                    "at": moment(line.at_ms),
                    "resource": line.resource,
                    "term": line.term,
                    "kind": line.kind,
                    "rule": line.rule,
                    "sentence": line.text,
                }
                for line in lines
            ],
            "sentence": f"the newest line of {snapshot.cluster_id} is of {moment(lines[0].at_ms)}: "
            f"{lines[0].text}"
            if lines
            else f"nothing is told of {snapshot.cluster_id} yet",
        }

    def plan(self, payload: Mapping[str, Any]) -> dict[str, Any]:
        """What would become of each address if this node failed now, and why not."""
        fields = Request("plan", payload)
        name = fields.name("node", "the node that would fail")
        snapshot = known_cluster(self.arbiter.store, fields)
        node = known_node(snapshot, name)
        seen = self.reader.seen(snapshot.cluster_id)
        now = self.arbiter.clock()
        addresses = []
        for address in snapshot.addresses.values():
            lasting = seen.unready.get(address.resource)
            word = seen.ec2.get(address.resource)
            planned = self._planned(snapshot, address, node, now, word.refusals if word else {})
            planned["last_look"] = list(lasting.problems) if lasting else []
            addresses.append(planned)
        return {
            "outcome": "ok",
            "cluster": snapshot.cluster_id,
            "node": node.name,
            "addresses": addresses,
            "sentence": "; ".join(f"{planned['sentence']}" for planned in addresses),
        }

    def _planned(
        self,
        snapshot: Snapshot,
        address: Address,
        failed: Node,
        now_ms: int,
        refusals: Mapping[str, str],
    ) -> dict[str, Any]:
        """`refusals`: as EC2 told the watch, by instance id."""
        case = Case(snapshot, address, self.arbiter.policy, now_ms)
        answer = {
            "resource": address.resource,
            "public_ip": address.public_ip,
            "from": case.name(address.holder) if address.holder else None,
        }
        if address.holder != failed.instance_id:
            it, holder = f"{address.public_ip} ({address.resource})", case.name(address.holder)
            sentence = f"if {failed.name} fails now, {it} stays with {holder}"
            if address.holder:
                keeps = f"whether Pacemaker keeps {address.resource} running there"
                sentence += f"; {keeps} without {failed.name} is not checked"
            nothing: dict[str, Any] = {"to": None, "rule": None, "pacemaker": {}, "why_not": []}
            return {**answer, **nothing, "sentence": sentence}
        said = readiness.next_nodes(case, readiness.standbys(case))
        decision = _decision_after_the_death_of(failed, case, set(said.values()))
        to = snapshot.nodes[decision.holder].name if isinstance(decision, Grant) else None
        reasons = {
            node.instance_id: readiness.unfit(case, node) or refusals.get(node.instance_id)
            for node in readiness.standbys(case)
        }
        unfit = [why for why in reasons.values() if why]
        astray = () if all(reasons.values()) else readiness.astray(case, reasons)
        idle = readiness.idle(case)
        but = next((why for id_, why in refusals.items() if case.name(id_) == to), "")
        # Where another standby is fit, what speaks against the others is not the reason.
        why_not = [*readiness.obstacles(case), *([idle] if idle else []), *astray, *unfit]
        it = f"{address.public_ip} ({address.resource})"
        # First what comes of it, for whoever reads no further. A move under way goes on first.
        nobody = f"nobody would serve with {it}: {why_not[0]}" if why_not else decision.sentence
        comes = f"{it} moves to {to}" if to else nobody
        return {
            **answer,
            "to": to,
            "rule": decision.rule,
            "pacemaker": said,
            "why_not": why_not,
            "sentence": f"if {failed.name} fails now, {comes} ({decision.rule}); "
            + _started(case, said)
            + (f"; but {but}" if but else ""),
        }

    def doctor(self, payload: Mapping[str, Any]) -> dict[str, Any]:
        """Every check of the control plane's side, in words."""
        fields = Request("doctor", payload)
        policy, clock = self.arbiter.policy, self.arbiter.clock
        asking = Asking(self.looks, clock, clock() + ASKING_MS)
        snapshot = known_cluster(self.arbiter.store, fields)
        found = checks(snapshot, policy, clock(), asking)
        problems = dict.fromkeys(check.sentence for check in found if not check.ok)
        return {
            "outcome": "problems" if problems else "ok",
            "cluster": snapshot.cluster_id,
            "checks": [{"check": c.name, "ok": c.ok, "sentence": c.sentence} for c in found],
            "sentence": "; ".join(problems)
            or f"{snapshot.cluster_id} is well: all {len(found)} checks hold",
        }


def _with_waiting(told: tuple[HistoryEntry, ...], snapshot: Snapshot) -> list[HistoryEntry]:
    """The history, newest first, with the lines that wait in the state to get there."""
    known = {line.version for line in told}
    waiting = [line for line in snapshot.waiting if line.version not in known]
    return sorted([*told, *waiting], key=lambda line: (line.at_ms, line.version), reverse=True)


def _started(case: Case, said: Mapping[str, str]) -> str:
    """What the nodes say that Pacemaker would do; `said` has the next node by who says it."""
    resource, names = case.address.resource, set(said.values())
    if not names:
        return f"no node has said where Pacemaker starts {resource}; taking every node that could"
    if len(names) > 1:
        words = (f"{who} says {name or 'nowhere'}" for who, name in sorted(said.items()))
        return f"the nodes differ on where Pacemaker starts {resource} ({', '.join(words)})"
    name = min(names)
    return f"Pacemaker starts {resource} {f'on {name}' if name else 'nowhere'}"


def _decision_after_the_death_of(failed: Node, case: Case, next_names: Collection[str]) -> Decision:
    """What the rules say once the holder's time to answer is over.

    Pacemaker decides where it starts the resource: the nodes that it is said to start it on claim,
    or every node that could, where nobody has said.
    """
    at_ms = case.now_ms + case.policy.answer_ms
    claimed = replace(case, snapshot=_claimed(failed, case, next_names, at_ms), now_ms=at_ms)
    if claimed.claimant:
        at_ms = case.now_ms + claimed.allowed_silence_ms(claimed.claimant)
    resource = case.address.resource
    return decide(_claimed(failed, case, next_names, at_ms), resource, case.policy, at_ms)


def _claimed(failed: Node, case: Case, next_names: Collection[str], at_ms: int) -> Snapshot:
    """The cluster as it will be when the next node claims and the failed node has been silent."""
    nodes = dict(case.snapshot.nodes)
    for node in readiness.standbys(case):
        report = node.report
        is_next = node.name in next_names if next_names else not readiness.unable(case, node)
        if report is None or not is_next:
            continue
        claim = replace(
            report,
            received_at_ms=at_ms,
            late_ms=0,
            next_report_within_ms=case.policy.alert_report_ms,
            members=tuple(name for name in report.members if name != failed.name),
            suspects={failed.name: at_ms - case.now_ms},
            resources={**report.resources, case.address.resource: ResourceState("starting", 0)},
            awaiting=(case.address.resource,),
        )
        nodes[node.instance_id] = replace(node, report=claim, alarm_since_ms=case.now_ms)
    return replace(case.snapshot, nodes=nodes)
