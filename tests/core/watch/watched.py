"""The shipped watch in this process, at instants that a test sets."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from core.harness import Cluster
from core.local import Local
from eip_arbiter.arbitrate.announcing import HEARTBEAT, Announcement
from eip_arbiter.aws.dynamodb_fleet import DynamoDbFleet
from eip_arbiter.aws.dynamodb_watch import DynamoDbMemory
from eip_arbiter.aws.ec2 import Ec2
from eip_arbiter.aws.ec2_kinds import Kinds
from eip_arbiter.fleet.clusters import FleetReader
from eip_arbiter.handlers.reconciler import ReconcilerHandler
from eip_arbiter.looks import Seen
from eip_arbiter.ports import Surveyed
from eip_arbiter.watch.watching import Watch
from lambda_context import FakeLambdaContext

CALM = {"Down": 0, "AtRisk": 0, "Unchecked": 0}


class Heard:
    """An announcer that keeps what it is given, but for heartbeats."""

    def __init__(self) -> None:
        self.said: list[Announcement] = []

    def announce(self, announcement: Announcement) -> None:
        if announcement.kind != HEARTBEAT:
            self.said.append(announcement)

    def send(self) -> bool:
        return True

    @property
    def kinds(self) -> list[str]:
        return [announcement.kind for announcement in self.said]


class OnlyOne(Ec2):
    """EC2 as it would be if there were no other cluster."""

    def __init__(self, client: Any, cluster_id: str, kinds: Kinds | None = None) -> None:
        super().__init__(client)
        self._kinds = (kinds or self)._kinds  # noqa: SLF001 - of its own base class
        self._cluster_id = cluster_id

    def surveyed(self, cluster_id: str | None = None) -> Surveyed:
        found = super().surveyed(cluster_id)
        mine = {c: tagged for c, tagged in found.clusters.items() if c == self._cluster_id}
        return replace(found, clusters=mine)


class Forgetful(DynamoDbFleet):
    """A memory that begins without any cluster, since the table has those of other tests."""

    kept: frozenset[str] = frozenset()

    def clusters(self) -> frozenset[str]:
        return self.kept

    def keep_clusters(self, cluster_ids: frozenset[str]) -> None:
        self.kept = cluster_ids

    def ran(self, at_ms: int) -> int:  # noqa: ARG002
        """Tests let hours pass between two looks, and mean no outage by that."""
        return 0


class Watched:
    """The shipped watch in this process, over one cluster."""

    def __init__(self, local: Local, cluster: Cluster) -> None:
        self.local, self.cluster = local, cluster
        self.heard = Heard()
        self.gauges: list[Mapping[str, float]] = []
        local.arbiter = replace(local.arbiter, announcer=self.heard)
        self.watch = Watch(
            arbiter=local.arbiter,
            preflight=OnlyOne(local.ec2, cluster.id),
            memory=Forgetful(local.dynamodb, cluster.table_name),
            gauges=self.gauges.append,
        )

    def look(self, after_seconds: float = 60) -> dict[str, int]:
        self.local.wait(after_seconds)
        context = FakeLambdaContext(self.local.timeouts_ms["Watch"])
        return ReconcilerHandler(self.watch)({}, context)

    def calm(self, **of_n2: Any) -> None:
        """Both nodes report, as they do between two looks."""
        self.local.hear(self.cluster.runs("n1"))
        self.local.hear(self.cluster.stands_by("n2", **of_n2))

    @property
    def seen(self) -> Seen:
        return self.watch.memory.seen(self.cluster.id)

    @property
    def problems(self) -> str:
        """The reasons of all that the last look found."""
        episodes = self.seen.episodes.values()
        return " ".join(each.problem.why for each in episodes if not each.gone_ms)


def writable(memory: FleetReader) -> DynamoDbMemory:
    """The same memory as the watch itself has it."""
    assert isinstance(memory, DynamoDbMemory)
    return memory
