"""Composes reports from the board and sends one when there is news or the promise falls due."""

from __future__ import annotations

import dataclasses
from syslog import LOG_WARNING
from typing import TYPE_CHECKING, Callable

from eip_contract.report import (
    MAX_NODES,
    MAX_PUBLIC_IPS,
    NodeReport,
    PacemakerStatus,
    ResourceState,
    Suspect,
)
from eip_contract.validation import MAX_COUNTER

from eip_agent.conclude import view
from eip_agent.remember.sight import NEVER
from eip_agent.report import contents

if TYPE_CHECKING:
    from eip_agent.followup.orders import FailoverRequests
    from eip_agent.observe.metadata import Identity
    from eip_agent.remember.board import StateStore
    from eip_agent.remember.sight import NodeState
    from eip_agent.report.publisher import Publisher
    from eip_agent.settings import Settings


class Reporter:
    """The order of this node's reports; every method may be called from any thread.

    `incarnation` is the agent's start in seconds since the epoch, by AWS's clock.
    """

    def __init__(
        self,
        store: StateStore,
        settings: Settings,
        *,
        identity: Identity,
        incarnation: int,
        publisher: Publisher,
        orders: FailoverRequests,
        say: Callable[..., None],
    ) -> None:
        self._store, self._settings, self._say = store, settings, say
        self._system = store.system
        self._identity, self._incarnation = identity, incarnation
        self._publisher, self._orders = publisher, orders
        self._next_seq = 0
        self._sent_at = NEVER
        self._since: dict[str, tuple[str, float]] = {}
        self.last: NodeReport | None = None
        self.passed_over = ""
        """The report of this node in the table that was ahead of this agent; empty if none was."""

    @property
    def next_report_number(self) -> tuple[int, int]:
        """Incarnation and `seq` of the next report; to be read with the board held."""
        self._keep_ahead(self._store.snapshot())
        return self._incarnation, self._next_seq

    def _keep_ahead(self, snapshot: NodeState) -> bool:
        """Goes on above what the table has of this node, where that is ahead; tells whether it was.

        A clock that was wrong, a quick restart or somebody else's report did that. The control
        plane takes in only what is newer than it has, so that this node would not be heard; nor
        would one that it has forgotten meanwhile.
        """
        tombstones = snapshot.status.tombstones if snapshot.status else {}
        known = snapshot.own_node.last_report or tombstones.get(snapshot.instance_id, (0, 0))
        if known < (self._incarnation, self._next_seq) or known[0] >= MAX_COUNTER:
            return False
        # An agent that restarts within a second finds its own last life there.
        if self._next_seq or known[0] > self._incarnation + 1:
            self.passed_over = f"{known[0]}.{known[1]}"
            self._say(
                "The control plane has a later report of this node than this agent has sent",
                priority=LOG_WARNING,
                report=self.passed_over,
                own=f"{self._incarnation}.{self._next_seq}",
            )
        self._incarnation, self._next_seq = known[0] + 1, 0
        return True

    def tick(self) -> float:
        """Sends a report if there is news or one is due; returns the seconds until the next."""
        with self._store.changed:
            snapshot = self._store.snapshot()
            unheard = self._keep_ahead(snapshot)
            report = self._draft(snapshot)
            news = (
                self.last is None
                or unheard
                or contents.extract_significant_fields(report)
                != contents.extract_significant_fields(self.last)
            )
            if news or self._system.monotonic() >= self._due_at():
                self._send(report, urgent=contents.is_urgent(snapshot, report), repeated=not news)
            elif (taken := self._publisher.taken) and contents.is_report_undelivered(
                snapshot, *taken
            ):
                self._publisher.offer_second(taken[0])
            return self._due_at() - self._system.monotonic()

    def flush(self, seconds: float) -> None:
        """Sends what is news, and waits at most so long until the newest report is sent."""
        self.tick()
        if self.last is not None:
            self._publisher.wait_sent(self.last.seq, seconds)

    def shut_down(self, *, left: bool = False) -> None:
        """Sends a last report; nothing is released, as Pacemaker has not stopped anything."""
        with self._store.changed:
            calm_ms = int(self._settings.report_seconds * 1000)
            report = self._draft(self._store.snapshot())
            last = dataclasses.replace(report, cause="shutdown", next_report_within_ms=calm_ms)
            self._send(dataclasses.replace(last, left=left), urgent=False)
        self._publisher.wait_sent(report.seq, 1.0)

    def _due_at(self) -> float:
        within = 0.0 if self.last is None else self.last.next_report_within_ms / 1000
        if self._store.publish_error:
            within = min(within, self._settings.fast_report_seconds)
        return self._sent_at + within

    def _send(self, report: NodeReport, *, urgent: bool, repeated: bool = False) -> None:
        self._next_seq += 1
        self.last, self._sent_at = report, self._system.monotonic()
        self._store.report_interval_seconds = report.next_report_within_ms / 1000
        self._publisher.offer(report, urgent=urgent, repeated=repeated)
        if report.cause != "heartbeat":
            states = (f"{name}:{raw.state}" for name, raw in sorted(report.resources.items()))
            self._say(
                "Reporting",
                cause=report.cause,
                seq=report.seq,
                resources=",".join(states),
                suspects=",".join(suspect.node_name for suspect in report.suspects),
                awaiting=",".join(report.awaiting),
            )

    def _draft(self, snapshot: NodeState) -> NodeReport:
        states = {
            name: view.get_resource_state(snapshot, name) for name in self._settings.resources
        }
        suspects = view.find_lost_peers(snapshot)
        for name in snapshot.pacemaker.node_ids:
            self._for_ms(f"peer {name}", "lost" if name in suspects else "seen", snapshot.now)
        shown_ms = self._for_ms("pacemaker", snapshot.pacemaker.state, snapshot.now)
        self._for_ms("quorum", str(snapshot.pacemaker.quorate), snapshot.now)
        self._for_ms("health", ",".join(contents.list_health_failures(snapshot)), snapshot.now)
        pending = contents.list_pending_claims(snapshot, states)
        claimed_for = self._claimed_for_seconds(snapshot, suspects, pending)
        within = contents.choose_report_interval(
            snapshot, self._settings, suspects, pending, claimed_for
        )
        report = NodeReport(
            cluster_id=self._settings.cluster_id,
            node_name=snapshot.node_name,
            instance_id=snapshot.instance_id,
            availability_zone=self._identity.availability_zone,
            incarnation=self._incarnation,
            seq=self._next_seq,
            observed_at_ms=int(self._system.time() * 1000),
            next_report_within_ms=int(within * 1000),
            cause="heartbeat",
            pacemaker=PacemakerStatus(
                state=snapshot.pacemaker.state,
                dc=snapshot.pacemaker.dc,
                quorate=snapshot.pacemaker.quorate,
                quorum_mode=snapshot.quorum_mode,
                members=_members(snapshot),
            ),
            suspects=tuple(
                Suspect(name, self._for_ms(f"peer {name}", "lost", snapshot.now))
                for name in sorted(suspects)[:MAX_NODES]
            ),
            resources={
                n: self._resource(snapshot, n, state, shown_ms) for n, state in states.items()
            },
            awaiting=pending,
            failing=contents.list_health_failures(snapshot),
            public_ips=_shown(snapshot),
            request=self._orders.progress,
            peers=tuple(sorted(snapshot.peers)),
            corosync_cluster=snapshot.corosync_cluster,
            followed=snapshot.pacemaker.followed,
            ballot=contents.get_current_ballot(snapshot),
        )
        return dataclasses.replace(report, cause=contents.classify_cause(self.last, report))

    def _resource(self, snapshot: NodeState, name: str, state: str, shown_ms: int) -> ResourceState:
        word, claim = snapshot.last_actions.get(name), None
        if name in snapshot.pending_cleanups or (word and word.state == "starting"):
            claim = word.claim[1] if word and word.claim[0] == self._incarnation else 0
        for_ms = self._lasts_ms(snapshot, name, state, shown_ms)
        said = ResourceState(
            state, for_ms, claim=claim, group=contents.find_shared_group(snapshot, name)
        )
        return contents.with_placement(snapshot, name, said)

    def lasts_seconds(self) -> dict[str, float]:
        """For how long each state has been what it is: `pacemaker`, `quorum` and `health`."""
        now = self._system.monotonic()
        with self._store.changed:
            return {key: round(now - at, 1) for key, (_value, at) in self._since.items()}

    def _claimed_for_seconds(
        self, snapshot: NodeState, suspects: frozenset[str], pending: tuple[str, ...]
    ) -> float:
        """For how long the youngest claim has met the same holder, with the same nodes lost."""
        durations = []
        for name in self._settings.resources:
            address = snapshot.address(name)
            against = f"{address and address.holder} without {','.join(sorted(suspects))}"
            ms = self._for_ms(f"claim {name}", against if name in pending else "none", snapshot.now)
            durations += [ms / 1000] if name in pending else []
        return min(durations, default=0.0)

    def _lasts_ms(self, snapshot: NodeState, name: str, state: str, shown_ms: int) -> int:
        """For how long a resource has been what it is.

        A start is believed for a while without Pacemaker's view: that begins when the view is lost.
        Else a node whose start waits for long would seem to have been silent before that.
        """
        ms = self._for_ms(f"resource {name}", state, snapshot.now)
        is_unread = state == "starting" and snapshot.pacemaker.state == "unknown"
        return min(ms, shown_ms) if is_unread else ms

    def _for_ms(self, key: str, value: str, now: float) -> int:
        """For how long a value has been what it is now."""
        known = self._since.get(key)
        if known is None or known[0] != value:
            known = self._since[key] = (value, now)
        return max(0, int((now - known[1]) * 1000))


def _members(snapshot: NodeState) -> tuple[str, ...]:
    """Pacemaker's members, this node first: a report has room for some."""
    return tuple(
        sorted(snapshot.pacemaker.members, key=lambda name: name != snapshot.node_name)[:MAX_NODES]
    )


def _shown(snapshot: NodeState) -> tuple[str, ...] | None:
    """This instance's public addresses, the cluster's own first: a report has room for some."""
    if snapshot.public_ips is None:
        return None
    ours = {a.ip for a in snapshot.status.addresses.values()} if snapshot.status else set()
    return tuple(sorted(snapshot.public_ips, key=lambda ip: ip not in ours)[:MAX_PUBLIC_IPS])
