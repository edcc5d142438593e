"""A cluster whose alerts pass through the emulator's table, event bus and topic."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from eip_contract.report import NodeReport

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import LocalReconciler
from tools.lab.mailbox import Mailbox


class AlertedCluster(LocalReconciler):
    """A cluster and a reconciler with the production fleet store, notifier and mailer.

    Attributes:
        mailbox: Receives the emails.
    """

    def __init__(self, local: LocalArbiter, cluster: Cluster) -> None:
        super().__init__(local, cluster)
        self.send_to_aws()
        self.reconciler = replace(self.reconciler, fleet_store=local.fleet)
        self.mailbox, self._events = Mailbox(cluster.aws), list[dict[str, Any]]()
        cluster.aws.events.subscribe(lambda _bus, event: self._events.append(event))

    @classmethod
    def create_healthy(cls, local: LocalArbiter, cluster: Cluster) -> AlertedCluster:
        """Return a cluster that has been active on n1 for a minute, and has just been checked."""
        local.settle_on_n1(cluster)
        alerted = cls(local, cluster)
        alerted.run_while_healthy()
        return alerted

    @property
    def down_subject(self) -> str:
        """The subject of the cluster's confirmed DOWN alert."""
        return f"DOWN: no node is serving {self.cluster.id} ({self.cluster.public_ip})."

    @property
    def resolved_subject(self) -> str:
        """The subject of the end of the cluster's outage."""
        return f"Resolved: {self.cluster.id} is serving again."

    def run_while_healthy(self, seconds: float = 60) -> None:
        """Run the reconciler after n1 has served for a number of seconds."""
        self.run_after_reports(
            self.cluster.runs("n1"), self.cluster.stands_by("n2"), seconds=seconds
        )

    def run_while_stopped(self, seconds: float = 60, state: str = "stopped") -> None:
        """Run the reconciler after the resource on n1 has been in a state for that long."""
        report = self.cluster.runs("n1", state=state, for_ms=int(seconds * 1000))
        self.run_after_reports(report, self.cluster.stands_by("n2"), seconds=seconds)

    def receive_subjects(self) -> list[str]:
        """Return the subjects of the emails that have arrived since the last call."""
        return [email.subject for email in self.mailbox.receive()]

    def receive_event_types(self) -> list[str]:
        """Return the types of the cluster's notification events since the last call."""
        events, self._events[:] = list(self._events), []
        return [
            event["detail-type"]
            for event in events
            if event["source"] == "eip-arbiter"
            and event["detail"].get("cluster_id") == self.cluster.id
        ]


def with_lost_peer(report: NodeReport, seconds: float) -> NodeReport:
    """Return a report in which the one peer that is `lost` has been unreachable for that long."""
    (suspect,) = report.suspects
    return replace(report, suspects={suspect: int(seconds * 1000)})
