"""Constant report patterns, in which a holder and a claimant each repeat one report forever.

Every combination of the two reports is run through the production arbiter on an in-memory store. No
report is lost, delayed or reordered, so any failure shows a gap in the ranking.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import product
from typing import Any

from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.decision.policy import Policy
from eip_arbiter.ports import Association, TaggedAddress
from eip_contract.address import ElasticIp, Location, Phase
from eip_contract.report import NodeReport, NodeState, QuorumMode, ResourceReport, ResourceState
from eip_contract.state import ClusterState, Node

from tests.support.fake_notifier import RecordingNotifier
from tests.support.memory_store import MemoryStore

BEGIN_MS = 1_795_352_400_000
FAILOVER_LIMIT_MS = 18_000
"""How long a claimant may have to wait for a holder that does not claim the address."""
RUN_DURATION_MS = 21_000
HOLDER_DELAY_MS = 7
"""How much longer than announced each of the holder's report intervals is."""
CLAIM_INTERVAL_MS = 1_000
"""A real node claims four times per second. Once is enough here, and runs four times as fast."""
IDS = {"n1": "i-00000001", "n2": "i-00000002"}


@dataclass(frozen=True)
class Pattern:
    """The report that a node repeats.

    `within_ms` is the report interval. `state` is `missing` if the report omits the resource.
    """

    state: str
    pacemaker: str = "online"
    health_failures: tuple[str, ...] = ()
    quorate: bool = True
    quorum_mode: str = "two_node"
    members: tuple[str, ...] = ("n1", "n2")
    suspects: tuple[str, ...] = ()
    within_ms: int = CLAIM_INTERVAL_MS

    @property
    def claims(self) -> bool:
        """Whether this report is a claim, according to the definition in `decision.context`."""
        running = self.pacemaker in ("online", "standby", "maintenance", "pending")
        return self.state in ("started", "starting") and running


def _generate_holders() -> Iterator[Pattern | None]:
    """Yield every report that a holder can repeat, and None for a dead holder."""
    yield None
    for parts in product(
        ("started", "starting", "stopped", "failed", "unknown", "missing"),
        ("online", "pending", "unknown", "offline", "standby", "maintenance"),
        ((), ("disk",)),
        (True, False),
        ("two_node", "majority"),
        (("n1", "n2"), ("n1",), ()),
        ((), ("n2",)),
        (1_000, 10_000),
    ):
        yield Pattern(*parts)


def _generate_claimants() -> Iterator[Pattern]:
    """Yield every report that a healthy claimant can repeat."""
    for state, quorate, mode, members, suspects in product(
        ("started", "starting"),
        (True, False),
        ("two_node", "majority"),
        (("n1", "n2"), ("n2",)),
        ((), ("n1",)),
    ):
        yield Pattern(state, "online", (), quorate, mode, members, suspects)


def generate_pairs() -> Iterator[tuple[Pattern | None, Pattern]]:
    """Yield every pair of holder and claimant reports that agree on the quorum mode."""
    for holder, claimant in product(list(_generate_holders()), list(_generate_claimants())):
        if holder is None or holder.quorum_mode == claimant.quorum_mode:
            yield holder, claimant


def assert_safe_and_live(pairs: Iterable[tuple[Pattern | None, Pattern]]) -> None:
    """Assert that each holder is replaced in time if it fails, and otherwise stays."""
    runner = PatternRunner()
    for holder, claimant in pairs:
        failover_ms = runner.measure_failover_ms(holder, claimant)
        if holder is None or not holder.claims:
            assert failover_ms is not None, f"{claimant} never replaces {holder}"
            assert failover_ms <= FAILOVER_LIMIT_MS, f"{claimant} replaces {holder} too late"
        elif not _may_replace_claiming_holder(holder, claimant):
            assert failover_ms is None, f"{claimant} must not replace {holder}"


def _may_replace_claiming_holder(holder: Pattern, claimant: Pattern) -> bool:
    """Return True if the holder is allowed to lose the address although it keeps claiming it."""
    if claimant.quorum_mode == "majority" and claimant.quorate and not holder.quorate:
        return True
    if holder.within_ms == 1_000:
        return False
    # This pattern cannot occur, because a real agent that suspects a peer reports every second.
    if holder.suspects:
        return True
    # This is the cost of the 3 s timeout: a holder that sees no partition reports every 10 s. Two
    # honest nodes see the same partition, so this case requires a claimant that lies. See
    # docs/security.md.
    return "n2" in holder.members and ("n1" not in claimant.members or "n1" in claimant.suspects)


class _Region:
    """A fake of EC2 and the inventory, which also discards all telemetry."""

    def __init__(self) -> None:
        self.interface_id: str | None = None

    def associate(
        self,
        _elastic_ip: ElasticIp,
        interface: str,
        *_place: str,
        trust_describe: bool = False,
    ) -> str:
        assert not trust_describe, "unexpectedly slow move"
        self.interface_id = interface
        return "eipassoc-1"

    def disassociate(self, _association: str) -> None:
        self.interface_id = None

    def locate(self, _elastic_ip: ElasticIp) -> Association | None:
        if self.interface_id is None:
            return None
        return Association(
            Location(self.interface_id), "eipassoc-1", f"10.0.0.{self.interface_id[-1]}"
        )

    def describe_node(self, instance: str) -> tuple[str, Node]:
        return "web", Node(instance, f"eni-{instance[-1]}", (f"10.0.0.{instance[-1]}",))

    def describe_addresses(self, _cluster: str) -> tuple[TaggedAddress, ...]:
        return (TaggedAddress("eip", ElasticIp("eipalloc-1", 0), "203.0.113.1"),)

    def __getattr__(self, _name: str) -> Any:
        return lambda *_, **__: None


class PatternRunner:
    """Runs pairs of patterns. Each run starts in the steady state, with n1 as the holder."""

    def __init__(self) -> None:
        self.now, self.store, region = BEGIN_MS, MemoryStore(), _Region()
        self._seq, self._region = 0, region
        self._arbiter = Arbiter(
            store=self.store,
            providers={ElasticIp.kind: region},
            inventory=region,
            telemetry=region,
            policy=Policy(ec2_call_ms=7_000),
            clock=lambda: self.now,
            notifier=RecordingNotifier(),
        )
        stopped, started = (
            Pattern("stopped", within_ms=10_000),
            Pattern("started", within_ms=10_000),
        )
        for name, pattern, is_claiming in (
            ("n2", stopped, False),
            ("n1", started, True),
            ("n1", started, False),
            ("n2", stopped, False),
        ):
            self._send_report(name, pattern, 99_000, is_claiming=is_claiming)
            self.now += 2_500
        self._begin, self._steady_state = self.now, self._state

    def _send_report(self, name: str, pattern: Pattern, for_ms: int, *, is_claiming: bool) -> None:
        self._seq += 1
        known = pattern.state != "missing"
        report = NodeReport(
            cluster_id="web",
            instance_id=IDS[name],
            node_name=name,
            incarnation=5,
            seq=self._seq,
            next_report_within_ms=pattern.within_ms,
            pacemaker_state=NodeState(pattern.pacemaker),
            quorate=pattern.quorate,
            quorum_mode=QuorumMode(pattern.quorum_mode),
            members=pattern.members,
            suspects=dict.fromkeys(pattern.suspects, for_ms),
            resources={"eip": ResourceReport(ResourceState(pattern.state), for_ms)}
            if known
            else {},
            pending_claims=("eip",) if is_claiming and known else (),
            health_failures=pattern.health_failures,
        )
        self._arbiter.on_report(report, self.now)

    def measure_failover_ms(self, holder: Pattern | None, claimant: Pattern) -> int | None:
        """Return how long the claimant takes to get the address, or None if it never does."""
        begin = self.now = self._begin
        self.store._clusters["web"] = self._steady_state  # noqa: SLF001 - states are immutable
        self._region.interface_id = "eni-1"
        due = {"n1": begin if holder else begin + 2 * RUN_DURATION_MS, "n2": begin}
        while True:
            name = "n1" if due["n1"] <= due["n2"] else "n2"
            self.now = due[name]
            if self.now > begin + RUN_DURATION_MS:
                return None
            pattern = holder if name == "n1" else claimant
            assert pattern is not None
            self._send_report(name, pattern, self.now - begin, is_claiming=name == "n2")
            due[name] += pattern.within_ms + (HOLDER_DELAY_MS if name == "n1" else 0)
            address = self._state.addresses["eip"]
            if address.decision.holder == IDS["n2"] and address.decision.phase is Phase.SETTLED:
                return self.now - begin

    @property
    def _state(self) -> ClusterState:
        cluster_state = self.store.read("web")
        assert cluster_state is not None
        return cluster_state
