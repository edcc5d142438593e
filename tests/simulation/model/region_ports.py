"""Extends `ports` with notifications to the observer, and with the reconciler's calls."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, cast

from greenlet import getcurrent

from tests.simulation.model.lambda_runtime import Invocation
from tests.simulation.model.memory_store import MemoryStore
from tests.simulation.model.ports import ElasticIpPort, Ports
from tests.simulation.product import (
    ELASTIC_IP,
    EVENT,
    Address,
    Association,
    CheckResult,
    ClusterRecord,
    ClusterState,
    Committed,
    Conflict,
    Ec2,
    Ec2Error,
    FailureKind,
    HistoryEntry,
    Node,
    Notification,
    Providers,
    ReportVersion,
    TaggedAddresses,
    TagScan,
    is_decision_write,
)

if TYPE_CHECKING:
    from tests.simulation.model.region import Region

DESCRIBE_SECONDS, DRY_RUN_SECONDS = 0.3, 0.15


def current_invocation() -> Invocation | None:
    """Return the running Lambda invocation, or None if the caller is not part of one."""
    return getattr(getcurrent(), "invocation", None)


class ObservedStore(MemoryStore):
    """Records the writes of each invocation, including those whose response is lost."""

    on_registration: Callable[[str], None] | None = None

    def write(
        self,
        before: ClusterState,
        after: ClusterState,
        read_set: Collection[ReportVersion] = (),
        entry: HistoryEntry | None = None,
    ) -> Committed | Conflict:
        """Write as the memory store does, and note committed decisions."""
        outcome = super().write(before, after, read_set, entry)
        invocation = current_invocation()
        if invocation and isinstance(outcome, Committed) and is_decision_write(before, after):
            invocation.writes += ("address",)
        return outcome

    def register(self, cluster_id: str, node: Node, addresses: tuple[Address, ...]) -> str | None:
        """Register a node and notify the observer."""
        former = super().register(cluster_id, node, addresses)
        if self.on_registration:
            self.on_registration(cluster_id)
        return former

    def append_history(self, entry: HistoryEntry) -> None:
        """Add a history entry and record it as a write of the running invocation."""
        super().append_history(entry)
        if invocation := current_invocation():
            invocation.writes += (f"history {entry.prefixed_message}",)


class CountedEc2(ElasticIpPort):
    """Reports each EC2 call to the observer, and injects slow and throttled calls."""

    def _begin_call(self, seconds: float) -> Invocation:
        region = self._region
        if region.error_rates.should_inject("ec2_slow"):
            seconds += region.rng.uniform(1.0, 5.0)
        return super()._begin_call(seconds)

    def associate(
        self,
        allocation_id: str,
        interface_id: str,
        private_ip: str,
        _instance_id: str = "",
        *,
        allow_reassociation: bool = True,
        trust_describe: bool = False,
    ) -> str:
        self._region.observer.on_ec2_call("associate", allocation_id)
        if self._region.ec2.calls_to_throttle:
            self._region.ec2.calls_to_throttle -= 1
            self._begin_call(0.3)
            raise Ec2Error("RequestLimitExceeded", "throttled once", FailureKind.THROTTLED)
        return super().associate(
            allocation_id,
            interface_id,
            private_ip,
            allow_reassociation=allow_reassociation,
            trust_describe=trust_describe,
        )

    def dry_run(self, _allocation_id: str, interface_id: str, *_target: str) -> str | None:
        """Return the error code with which EC2 would refuse the move, or None."""
        self._begin_call(DRY_RUN_SECONDS)
        if self._region.error_rates.should_inject("ec2_error"):
            raise Ec2Error("RequestLimitExceeded", "throttled", FailureKind.THROTTLED)
        refused = self._region.ec2.refused[interface_id] > 0
        return "InvalidNetworkInterfaceID.NotFound" if refused else None

    def disassociate(self, association_id: str) -> None:
        self._region.observer.on_ec2_call("disassociate", "")
        super().disassociate(association_id)

    def locate(self, allocation_id: str, after_ms: int = 0) -> Association | None:
        self._region.observer.on_ec2_call("locate", allocation_id)
        return super().locate(allocation_id, after_ms)


class RegionPorts(Ports):
    """Ports whose inventory calls are counted and reflect changes to tags."""

    def __init__(self, region: Region) -> None:
        super().__init__(region)
        self.floating_ips: CountedEc2 = CountedEc2(region)

    def describe_node(self, instance_id: str) -> tuple[str, Node] | None:
        """Return an instance's cluster ID, which is empty if it is untagged, and its EC2 data."""
        region = self._region
        region.observer.on_ec2_call("describe", instance_id)
        self._describe()
        found = region.ec2.instances.get(instance_id)
        if found is None or instance_id in region.ec2.terminated:
            return None
        if instance_id in region.ec2.untagged:
            return region.ec2.wrong_cluster_tags.get(instance_id, ""), found.node
        return found.cluster_id, found.node

    def describe_addresses(self, cluster_id: str) -> tuple[Address, ...]:
        """Return the floating IPs of all kinds that are tagged for a cluster."""
        region = self._region
        region.observer.on_ec2_call("describe", cluster_id)
        self._describe()
        found = region.ec2.list_tagged_addresses(cluster_id)
        for provider in region.mover_providers.values():
            found += (
                provider.describe_tagged(cluster_id).get(cluster_id, TaggedAddresses()).addresses
            )
        return found

    def _describe(self) -> None:
        self._begin_call(0.1)
        if self._region.error_rates.should_inject("ec2_error"):
            raise Ec2Error("RequestLimitExceeded", "throttled", FailureKind.THROTTLED)


class FakeNotifier:
    """Sends the arbiter's notifications to the observer."""

    def __init__(self, region: Region) -> None:
        self._region = region
        self._waiting: list[Notification] = []

    def enqueue(self, notification: Notification) -> None:
        """Queue a notification."""
        self._waiting.append(notification)

    def flush(self) -> bool:
        """Send the queued notifications."""
        waiting, self._waiting = self._waiting, []
        return all(self.send(notification, EVENT) for notification in waiting)

    def send(self, notification: Notification, channel: str) -> bool:
        """Accept a notification. The observer sees only the events."""
        if channel == EVENT:
            subject = notification.detail.get("resource") or notification.detail.get("key", "")
            observer, cluster_id = self._region.observer, notification.detail.get("cluster_id", "")
            observer.on_alert(notification.detail_type, cluster_id, subject)
        return True


class Preflight(CountedEc2):
    """The reconciler's read-only EC2 client, which is also its provider of Elastic IPs."""

    @property
    def providers(self) -> Providers:
        """The provider of each kind of floating IP."""
        return Providers({ELASTIC_IP: self, **self._region.reconciler_providers})

    def scan_tags(self) -> TagScan:
        """Return the tagged IPs of all providers, merged by the product's own code."""
        return Ec2.scan_tags(cast("Ec2", self))

    def check_reachability(self, _cluster_id: str) -> list[tuple[str, bool]]:
        """Return no findings, as the shipped provider does, because Elastic IPs are public."""
        return []

    def describe_tagged(self, cluster_id: str | None = None) -> dict[str, TaggedAddresses]:
        """Return the tagged Elastic IPs and their associations, by cluster."""
        ec2 = self._region.ec2
        self._begin_describe()
        found: dict[str, TaggedAddresses] = {}
        for owner in sorted({owner for owner, _ in ec2.addresses.values()}):
            addresses = ec2.list_tagged_addresses(owner)
            if addresses and cluster_id in (None, owner):
                now = self._loop.now
                associations = {
                    a.allocation_id: ec2.describe(now, a.allocation_id) for a in addresses
                }
                found[owner] = TaggedAddresses(addresses, associations)
        return found

    def describe_tagged_nodes(self) -> Mapping[str, tuple[str, Node]]:
        """Return the tagged instances, by instance ID."""
        ec2 = self._region.ec2
        self._begin_describe()
        return {
            instance_id: (found.cluster_id, found.node)
            for instance_id, found in ec2.instances.items()
            if instance_id not in ec2.untagged | ec2.terminated
        }

    def _begin_describe(self) -> None:
        self._begin_call(DESCRIBE_SECONDS)
        if self._region.error_rates.should_inject("ec2_error"):
            raise Ec2Error("RequestLimitExceeded", "throttled", FailureKind.THROTTLED)


class ReconcilerStore:
    """The items that the reconciler keeps in the table between its runs."""

    def __init__(self, region: Region, items: dict[str, Any]) -> None:
        self._call_dynamodb = Ports(region)._call_dynamodb  # noqa: SLF001 - the same table
        self._region, self._items = region, items

    def list_cluster_ids(self) -> frozenset[str]:
        """Return the clusters that earlier runs checked."""
        return self._call_dynamodb(lambda: self._items.get("", frozenset()))

    def read_clusters(self, cluster_ids: Sequence[str]) -> list[ClusterRecord]:
        """Fail the batch read, so that each cluster is read in a separate call that can fail."""
        return [ClusterRecord(each, error="left out") for each in cluster_ids]

    def read_history(
        self, cluster_id: str, limit: int, start: str = ""
    ) -> tuple[HistoryEntry, ...]:
        """Return the newest history entries of a cluster, newest first."""

        def query() -> tuple[HistoryEntry, ...]:
            entries = [e for e in self._region.store.history.values() if e.cluster_id == cluster_id]
            entries = [entry for entry in entries if entry.position <= f"{start}~"]
            return tuple(sorted(entries, key=lambda e: (e.at_ms, e.version), reverse=True)[:limit])

        return self._call_dynamodb(query)

    def save_outage_flag(self, cluster_id: str, *, has_outage: bool) -> None:
        """Do nothing, because only the reconciler sends alerts in the simulation."""

    def save_silences(self, _cluster_id: str, _until_ms: Mapping[str, int]) -> None:
        """Do nothing, because simulated operators never silence alerts."""

    def read_last_run(self) -> int:
        """Return the time of the last run."""
        return int(self._items.get("*", 0))

    def record_run(self, at_ms: int) -> int:
        """Store the time of this run, and return the time of the previous one."""
        before, self._items["*"] = self._items.get("*", 0), at_ms
        return int(before)

    def save_cluster_ids(self, cluster_ids: frozenset[str]) -> None:
        """Store the IDs of the known clusters."""
        self._call_dynamodb(lambda: self._items.__setitem__("", cluster_ids))

    def read_last_check(self, cluster_id: str) -> CheckResult:
        """Return the result of a cluster's last check."""
        found: CheckResult = self._call_dynamodb(lambda: self._items.get(cluster_id, CheckResult()))
        return found

    def remove_move_email(self, cluster_id: str, email_id: str) -> None:
        """Fail, because the simulated notifier postpones no email."""
        raise NotImplementedError

    def save_check(self, cluster_id: str, result: CheckResult) -> bool:
        """Store the result of a cluster's check, unless its revision is outdated."""

        def write() -> bool:
            if self._items.get(cluster_id, result).revision != result.revision:
                return False
            self._items[cluster_id] = replace(result, revision=result.revision + 1)
            return True

        return self._call_dynamodb(write)
