"""The operator's verbs that move nothing: they look, silence a problem, or forget a cluster.

Each answers in words, and in fields that say the same. `events/invoke/` has a sample of each.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from typing import Any, Protocol

from eip_contract.report import ResourceState

from eip_arbiter.arbitrate import narrating
from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.arbitrate.narrating import format_timestamp
from eip_arbiter.decision import decide
from eip_arbiter.decision.case import RuleContext
from eip_arbiter.decision.history import HistoryFacts
from eip_arbiter.decision.outcome import Decision, Grant
from eip_arbiter.decision.snapshot import ClusterState, HistoryEntry, Node
from eip_arbiter.fleet import readiness
from eip_arbiter.fleet.clusters import ClusterHealth, FleetReader, HealthChecker
from eip_arbiter.fleet.problems import AddressHealth
from eip_arbiter.fleet.times import format_time
from eip_arbiter.looks import Ec2Reader
from eip_arbiter.operate import checkup, listing
from eip_arbiter.operate.by_hand import break_glass
from eip_arbiter.operate.leaving import Clearing, leave
from eip_arbiter.operate.pausing import ends_at_ms
from eip_arbiter.operate.requests import Payload, RefusedError, find_node, load_cluster
from eip_arbiter.ports import StoreError

USUAL_CLUSTERS, MOST_CLUSTERS = 100, 10_000
LONGEST_SILENCE_DAYS = 90
USUAL_LINES, MOST_LINES = 20, 100


class Silences(FleetReader, Clearing, Protocol):
    """Where operators note which problems nobody is to be told of."""

    def save_silences(self, cluster_id: str, until_ms: Mapping[str, int]) -> None:
        """Notes until when, by the problems' keys; 0 ends a silence."""


@dataclass(frozen=True)
class Inspection:
    """What the verbs read from; `options` are as in `Judge`."""

    arbiter: Arbiter
    reader: Silences
    ec2: Ec2Reader
    region: str = ""
    cli_options: str = ""

    def verbs(self) -> dict[str, Callable[[Mapping[str, Any]], dict[str, Any]]]:
        """The verbs by their names; each raises `RefusedError` for what it cannot answer."""
        return {
            "list": self.list_clusters,
            "status": lambda payload: listing.format_status(
                *self._cluster(Payload("status", payload))
            ),
            "history": self.tell_history,
            "plan": self.plan,
            "doctor": self.doctor,
            "silence": self.silence,
            "leave": lambda payload: leave(self.arbiter, self.reader, payload),
            "break-glass": lambda payload: break_glass(self.arbiter, self.region, payload),
        }

    @property
    def _judge(self) -> HealthChecker:
        return HealthChecker(self.arbiter.policy, self.arbiter.clock, self.cli_options)

    def _cluster(self, fields: Payload) -> tuple[ClusterHealth, ClusterState]:
        snapshot = load_cluster(self.arbiter.store, fields)
        return self._judge.check_cluster(
            snapshot, self.reader.read_last_check(snapshot.cluster_id)
        ), snapshot

    def list_clusters(self, payload: Mapping[str, Any]) -> dict[str, Any]:
        """The problems of every cluster, the worst first."""
        fields = Payload("list", payload)
        limit = fields.whole("limit", 1, MOST_CLUSTERS, USUAL_CLUSTERS)
        fields.complete()
        return listing.format_fleet(self._judge.check_fleet(self.reader), limit)

    def doctor(self, payload: Mapping[str, Any]) -> dict[str, Any]:
        """The problems of one cluster, with what EC2 says now."""
        snapshot = load_cluster(self.arbiter.store, Payload("doctor", payload))
        seen = self.reader.read_last_check(snapshot.cluster_id)
        return checkup.run_doctor(self._judge, self.ec2, snapshot, seen)

    def silence(self, payload: Mapping[str, Any]) -> dict[str, Any]:
        """Nobody is told of a problem and its consequences for a while; `end` ends that."""
        fields, now = Payload("silence", payload), self.arbiter.clock()
        key, author = fields.key("problem"), fields.author()
        until_ms = 0 if fields.flag("end") else ends_at_ms(fields, now, LONGEST_SILENCE_DAYS)
        snapshot = load_cluster(self.arbiter.store, fields)
        seen = self.reader.read_last_check(snapshot.cluster_id)
        listed = [problem.key for problem in self._judge.check_cluster(snapshot, seen).problems]
        if key not in (*listed, *seen.alerts, *seen.silences):
            has = f"it has {', '.join(listed) or 'none'}"
            raise RefusedError(f"{snapshot.cluster_id} has no problem {key}: {has}")
        over = {name: 0 for name, at_ms in seen.silences.items() if at_ms <= now}
        self.reader.save_silences(snapshot.cluster_id, {**over, key: until_ms})
        sentence = (
            f"{key} is silenced {f'until {format_time(until_ms)}' if until_ms else 'no longer'}"
        )
        facts = HistoryFacts(by=fields.by)
        self.arbiter.outbox.write_history(
            [narrating.build_standalone_entry(snapshot, now, "silence", sentence + author, facts)]
        )
        return {"outcome": "ok", "until_ms": until_ms or None, "sentence": sentence}

    def tell_history(self, payload: Mapping[str, Any]) -> dict[str, Any]:
        """The last moves, refusals and orders of a cluster, newest first."""
        fields = Payload("history", payload)
        limit = fields.whole("limit", 1, MOST_LINES, USUAL_LINES)
        # The state first: a line that waits there now may be in the history by then, not neither.
        snapshot = load_cluster(self.arbiter.store, fields)
        try:
            lines = _with_waiting(self.reader.read_history(snapshot.cluster_id, limit), snapshot)[
                :limit
            ]
        except StoreError as error:
            raise RefusedError(f"the history cannot be read: {error}") from error
        newest = (f"{format_time(line.at_ms)}: {line.message}" for line in lines)
        return {
            "outcome": "ok",
            "cluster": snapshot.cluster_id,
            "lines": [
                {
                    "at": format_timestamp(line.at_ms),
                    "resource": line.resource,
                    "term": line.term,
                    "kind": line.kind,
                    "rule": line.rule,
                    "facts": line.facts.to_json(),
                    "sentence": line.message,
                }
                for line in lines
            ],
            "sentence": next(newest, f"{snapshot.cluster_id} has no history yet"),
        }

    def plan(self, payload: Mapping[str, Any]) -> dict[str, Any]:
        """What would become of each address if this node failed now, and why not."""
        fields = Payload("plan", payload)
        name = fields.name("node", "the node that would fail")
        cluster, snapshot = self._cluster(fields)
        node = find_node(snapshot, name)
        addresses = [_planned(served, node) for served in cluster.addresses]
        return {
            "outcome": "ok",
            "cluster": snapshot.cluster_id,
            "node": node.name,
            "addresses": addresses,
            "sentence": "; ".join(f"{planned['sentence']}" for planned in addresses),
        }


def _planned(served: AddressHealth, failed: Node) -> dict[str, Any]:
    case, outlook, address = served.context, served.readiness, served.context.address
    it, holder = narrating.describe_address(address), case.node_name(address.holder)
    answer = {
        "resource": address.resource,
        "public_ip": address.ip,
        "from": holder if address.holder else None,
    }
    if case.holder is not failed:
        sentence = f"if {failed.name} fails now, {it} stays with {holder}"
        if address.holder:
            keeps = f"whether Pacemaker keeps {address.resource} running there"
            sentence += f"; {keeps} without {failed.name} is not checked"
        nothing: dict[str, Any] = {"to": None, "rule": None, "pacemaker": {}, "why_not": []}
        return {**answer, **nothing, "sentence": sentence}
    decision = _decision_after_the_death_of(failed, case, set(outlook.next_nodes.values()))
    to = decision.holder if isinstance(decision, Grant) else None
    # Where another standby is fit, what speaks against the others is not the reason.
    unfit = sorted(
        outlook.node_reasons, key=lambda instance: instance not in outlook.blocking_nodes
    )
    why_not = [
        *([f"{case.state.cluster_id} is paused"] if case.is_paused else []),
        *filter(None, [outlook.reason, served.outage and served.outage.reason]),
        *(f"{case.node_name(instance)} {outlook.node_reasons[instance]}" for instance in unfit),
    ]
    # First what comes of it, for whoever reads no further. A move under way goes on first.
    nobody = f"nobody would serve with {it}: {why_not[0]}" if why_not else decision.message
    but = (
        f", but {case.node_name(to)} {outlook.node_reasons[to]}"
        if to and to in outlook.node_reasons
        else ""
    )
    comes = f"{it} moves to {case.node_name(to)}{but}" if to else nobody
    return {
        **answer,
        "to": case.node_name(to) if to else None,
        "rule": decision.rule,
        "pacemaker": dict(outlook.next_nodes),
        "why_not": why_not,
        "sentence": f"if {failed.name} fails now, {comes}; {_started(case, outlook.next_nodes)}",
    }


def _with_waiting(told: tuple[HistoryEntry, ...], snapshot: ClusterState) -> list[HistoryEntry]:
    """The history, newest first, with the lines that wait in the state to get there."""
    known = {(line.version, line.at_ms) for line in told}
    waiting = [line for line in snapshot.outbox if (line.version, line.at_ms) not in known]
    return sorted([*told, *waiting], key=lambda line: (line.at_ms, line.version), reverse=True)


def _started(case: RuleContext, said: Mapping[str, str]) -> str:
    """What the nodes say that Pacemaker would do; `said` has the next node by who says it."""
    resource, names = case.address.resource, set(said.values())
    if not names:
        return f"no node has said where Pacemaker starts {resource}; taking every node that could"
    if len(names) > 1:
        words = (f"{who} says {name or 'nowhere'}" for who, name in sorted(said.items()))
        return f"the nodes differ on where Pacemaker starts {resource} ({', '.join(words)})"
    name = min(names)
    return f"Pacemaker starts {resource} {f'on {name}' if name else 'nowhere'}"


def _decision_after_the_death_of(
    failed: Node, case: RuleContext, next_names: Collection[str]
) -> Decision:
    """What the rules say once the holder's time to answer is over.

    Pacemaker decides where it starts the resource: the nodes that it is said to start it on claim,
    or every node that could, where nobody has said.
    """
    at_ms = case.now_ms + case.policy.challenge_timeout_ms
    claimed = replace(case, state=_claimed(failed, case, next_names, at_ms), now_ms=at_ms)
    if claimed.best_claimant:
        at_ms = case.now_ms + claimed.allowed_silence_ms(claimed.best_claimant)
    resource = case.address.resource
    return decide(_claimed(failed, case, next_names, at_ms), resource, case.policy, at_ms)


def _claimed(
    failed: Node, case: RuleContext, next_names: Collection[str], at_ms: int
) -> ClusterState:
    """The cluster as it will be when the next node claims and the failed node has been silent."""
    nodes = dict(case.state.nodes)
    for node in readiness.list_standby_nodes(case):
        report, is_unable = (
            node.report,
            case.cannot_take_over_reason(node) or readiness.cannot_run_reason(case, node),
        )
        is_next = node.name in next_names if next_names else not is_unable
        if report is None or not is_next or readiness.unreachable_reason(case, node):
            continue
        claim = replace(
            report,
            received_at_ms=at_ms,
            delay_ms=0,
            next_report_within_ms=case.policy.fast_report_ms,
            members=tuple(name for name in report.members if name != failed.name),
            suspects={failed.name: at_ms - case.now_ms},
            resources={**report.resources, case.address.resource: ResourceState("starting", 0)},
            awaiting=(case.address.resource,),
        )
        nodes[node.instance_id] = replace(node, report=claim, challenge_since_ms=case.now_ms)
    return replace(case.state, nodes=nodes)
