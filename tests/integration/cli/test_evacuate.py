"""Tests for `evacuate`. The CLI calls the real API and arbiter, in memory and in virtual time."""

from __future__ import annotations

import itertools
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pytest
from eip_arbiter.api.handler import ApiHandler
from eip_arbiter.api.requests import Dependencies
from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.decision.models import Address, ClusterState, Node, Phase
from eip_arbiter.health.checker import ClusterRecord
from eip_arbiter.ports import Ec2Error, FailureKind
from eip_arbiter_cli import evacuation
from eip_arbiter_cli.__main__ import main
from eip_arbiter_cli.client import CommandError, ControlPlane, ExitCode
from eip_arbiter_cli.options import Context
from eip_contract.report import ReasonCode, RequestProgress, ResourceState

from tests.simulation.model.memory_store import MemoryStore
from tests.support.builders import NOW, POLICY, instance_id, node_report
from tests.support.cli_fixtures import CliResult, Run
from tests.support.fake_notifier import NullNotifier
from tests.support.fake_region import CONTEXT, FakeEc2, MemoryFleetStore
from tests.support.fake_telemetry import FakeTelemetry
from tools.lab.emulator.assumptions import PUBLISHED

TAKEOVER_MS = 7_000
"""An agent reads a request within 5 s, and Pacemaker then needs about 2 s to stop the service."""


@dataclass
class FakeCluster:
    """The Pacemaker side of a cluster.

    Attributes:
        instances: The instance ID of each node, by name.
        zones: The last letter of each node's zone, by name.
        running: The node that runs each resource.
        group: The resource group of all resources, or None if they are independent.
        changes: How each node's reports differ from those of a healthy node.
        dead: The nodes that do not report.
        is_start_failing: Whether every failover request fails on its target.
        priorities: The priority tag of each node that has one.
    """

    instances: dict[str, str]
    zones: dict[str, str]
    running: dict[str, str]
    group: str | None = None
    changes: dict[str, dict[str, Any]] = field(default_factory=dict)
    dead: tuple[str, ...] = ()
    is_start_failing: bool = False
    fails_after_ip_moves: bool = False
    priorities: dict[str, int] = field(default_factory=dict)


class Fleet(FakeEc2, MemoryFleetStore):
    """A control plane, its clusters and a rate-limited EC2. Time passes only in `sleep`."""

    def __init__(self) -> None:
        super().__init__()
        self.now_ms, self.store = NOW, MemoryStore()
        self.clusters: dict[str, FakeCluster] = {}
        self.unreadable: set[str] = set()
        self.tokens, self.capacity, self.refill_per_second, self.throttled = 50.0, 50, 5.0, 0
        self.on_tick: Callable[[], object] = lambda: None
        self.arbiter = Arbiter(
            self.store, self.providers, self, FakeTelemetry(), POLICY,
            lambda: self.now_ms, NullNotifier(),
        )  # fmt: skip
        self._numbers, self._lock = itertools.count(1), threading.Lock()
        self._last_reports: dict[str, object] = {}

    def add(self, name: str, zones: str = "ab", resources: str = "eip", **more: Any) -> FakeCluster:
        """Add a cluster with one node for each letter of `zones`. n1 is the active node."""
        nodes = {f"n{number}": zone for number, zone in enumerate(zones, 1)}
        instances = {node: instance_id(next(self._numbers)) for node in nodes}
        running = dict.fromkeys(resources.split(), "n1")
        cluster = self.clusters[name] = FakeCluster(instances, nodes, running, **more)
        self._run_agents(name)
        return cluster

    def read(self, name: str) -> ClusterState:
        state = self.store.read(name)
        assert state
        return state

    def locate_ips(self, name: str) -> list[str]:
        """Return the node on which EC2 has each IP of a cluster."""
        cluster, interfaces = self.clusters[name], dict(self.asked)
        nodes = {f"eni-{instance}": node for node, instance in cluster.instances.items()}
        return [nodes[interfaces[f"eipalloc-{name}-{resource}"]] for resource in cluster.running]

    def list_requests(self) -> list[str]:
        """Return the action of each failover request that was accepted."""
        rules = (entry.rule for entry in self.store.history.values())
        return [rule for rule in rules if rule in ("switchover", "failover")]

    def invoke(self, action: str, payload: Mapping[str, Any]) -> Any:
        with self._lock:
            handler = ApiHandler(Dependencies(self.arbiter, self, self))
            return handler({"action": action, **payload}, CONTEXT)

    def monotonic(self) -> float:
        return self.now_ms / 1000

    def sleep(self, seconds: float) -> None:
        until_ms = self.now_ms + round(seconds * 1000)
        while step_ms := min(1000, until_ms - self.now_ms):
            self.now_ms += step_ms
            self.tokens = min(self.capacity, self.tokens + self.refill_per_second * step_ms / 1000)
            for name in self.clusters:
                self._run_agents(name)
            self.on_tick()

    def _run_agents(self, name: str) -> None:
        cluster, state = self.clusters[name], self.store.read(name)
        addresses = state.addresses if state else {}
        for node, instance in cluster.instances.items():
            progress, states = None, {}
            for resource, address in addresses.items():
                request = address.request
                if not request or request.target != instance:
                    continue
                if cluster.is_start_failing:
                    progress = RequestProgress(request.id, "failed", "nginx did not start")
                elif cluster.fails_after_ip_moves and address.holder == instance:
                    progress = RequestProgress(request.id, "failed", "nginx failed on n2")
                elif self.now_ms - request.issued_at_ms >= TAKEOVER_MS:
                    progress = RequestProgress(request.id, "done")
                    moved = list(cluster.running) if cluster.group else [resource]
                    cluster.running |= dict.fromkeys(moved, node)
            for resource, location in cluster.running.items():
                has_ip = self._has_ip(addresses.get(resource), instance)
                state_if_running = "started" if has_ip else "starting"
                states[resource] = state_if_running if location == node else "stopped"
            # To save CPU time, a node that has nothing new reports only every 30 s.
            content = states, progress, cluster.dead, self.now_ms // 30_000
            is_due = "starting" in states.values() or content != self._last_reports.get(instance)
            if is_due and node not in cluster.dead:
                self._last_reports[instance] = content
                self._report(name, node, states, progress)

    def _has_ip(self, address: Address | None, instance: str) -> bool:
        """Return True if the IP has moved to the instance, allowing for EC2's default latency."""
        if not address or address.holder != instance or address.phase is not Phase.SETTLED:
            return False
        return self.now_ms - address.changed_at_ms >= 1000 * PUBLISHED.associate_seconds[0]

    def _report(
        self, name: str, node: str, states: dict[str, str], progress: RequestProgress | None
    ) -> None:
        cluster = self.clusters[name]
        changes = {"group": cluster.group, "lost": cluster.dead, **cluster.changes.get(node, {})}
        report = node_report(int(node[1:]), seq=next(self._numbers), **changes)
        resource: ResourceState = replace(report.resources["eip"], for_ms=0)
        members = tuple(member for member in cluster.instances if member not in cluster.dead)
        report = replace(
            report,
            cluster_id=name,
            instance_id=cluster.instances[node],
            availability_zone=f"eu-central-1{cluster.zones[node]}",
            pacemaker=replace(report.pacemaker, members=members),
            resources={key: replace(resource, state=state) for key, state in states.items()},
            pending_claims=tuple(key for key, state in states.items() if state == "starting"),
            next_report_within_ms=30_000,
            request=progress,
            public_ips=tuple(
                f"203.0.113.{n}" for n, state in enumerate(states.values()) if state == "started"
            ),
            peers=tuple(peer for other, peer in cluster.instances.items() if other != node),
        )
        self.arbiter.on_report(report, self.now_ms)

    # EC2

    def dry_run(self, *_arguments: str) -> None:
        if self.tokens < 1:
            self.throttled += 1
            raise Ec2Error("RequestLimitExceeded", "slow down", FailureKind.THROTTLED)
        self.tokens -= 1

    def associate(self, *arguments: Any, **options: Any) -> str:
        self.dry_run()
        return super().associate(*arguments, **options)

    def describe_node(self, instance_id: str) -> tuple[str, Node] | None:
        for name, cluster in self.clusters.items():
            for node, instance in cluster.instances.items():
                if instance == instance_id:
                    ips, zone = ("10.0.0.10", "10.0.0.11"), f"eu-central-1{cluster.zones[node]}"
                    found = Node(instance, f"eni-{instance}", ips, zone=zone)
                    return name, replace(found, priority=cluster.priorities.get(node, 0))
        return None

    def describe_addresses(self, cluster_id: str) -> tuple[Address, ...]:
        return tuple(
            Address(name, f"eipalloc-{cluster_id}-{name}", f"203.0.113.{n}", private_ip_index=n)
            for n, name in enumerate(self.clusters[cluster_id].running)
        )

    # The table

    def list_cluster_ids(self) -> frozenset[str]:
        return frozenset(self.clusters)

    def read_clusters(self, cluster_ids: Sequence[str]) -> Iterator[ClusterRecord]:
        for name in cluster_ids:
            failure = ClusterRecord(name, error="throttled")
            yield failure if name in self.unreadable else ClusterRecord(name, self.read(name))


@pytest.fixture
def fleet(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Fleet:
    fleet = Fleet()
    monkeypatch.setenv("EIP_ARBITER_CONFIG", str(tmp_path / "missing"))
    monkeypatch.setattr(evacuation, "time", fleet)
    monkeypatch.setattr(ControlPlane, "_invoke", fleet.invoke)
    monkeypatch.setattr(ControlPlane, "description", "eip-arbiter")
    return fleet


@pytest.fixture
def evacuate(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Run:
    """Return a function that runs `evacuate` for zone a, after new clusters have started."""

    def run(options: str = "--yes --json") -> CliResult:
        fleet.sleep(1)
        command = f"eip-arbiter evacuate --zone eu-central-1a {options}"
        monkeypatch.setattr("sys.argv", command.split())
        with pytest.raises(SystemExit) as exit_info:
            main()
        return CliResult(int(exit_info.value.code or 0), *capsys.readouterr())

    return run


def get_states(result: CliResult) -> dict[str, str]:
    return {move["cluster"]: move["state"] for move in result.response["moves"]}


@pytest.mark.parametrize(("refill_per_second", "is_throttled"), [(4, False), (2, True)])
def test_thirty_clusters_move_in_under_a_minute(
    fleet: Fleet, evacuate: Run, refill_per_second: int, is_throttled: bool
) -> None:
    for number in range(30):
        fleet.add(f"web-{number}")
    fleet.tokens, fleet.capacity, fleet.refill_per_second = 10, 10, refill_per_second
    assert evacuate().status == ExitCode.OK
    assert fleet.now_ms - NOW < 60_000
    assert all(fleet.locate_ips(name) == ["n2"] for name in fleet.clusters)
    assert fleet.list_requests() == ["switchover"] * 30
    assert bool(fleet.throttled) == is_throttled


def test_services_move_only_to_healthy_nodes_outside_the_zone(fleet: Fleet, evacuate: Run) -> None:
    unhealthy = {"n2": {"health_failures": ("disk full",)}}
    banned = {"n2": {"could_run": False, "reason_code": ReasonCode.BANNED_BY_COMMAND}}
    fleet.add("elsewhere", "ba")
    fleet.add("neighbor", "aab")
    fleet.add("third", "abc", changes=unhealthy)
    fleet.add("one-zone", "aa")
    fleet.add("unhealthy", changes=unhealthy)
    fleet.add("banned", changes=banned)
    fleet.add("paused")
    assert fleet.invoke("pause", {"cluster": "paused", "minutes": 60})["outcome"] == "paused"
    result = evacuate("--yes")
    locations = {name: fleet.locate_ips(name)[0] for name in fleet.clusters}
    moved = {name: node for name, node in locations.items() if node != "n1"}
    assert moved == {"neighbor": "n3", "third": "n3", "paused": "n2"}
    assert result.status == ExitCode.PROBLEMS
    assert "disk full" in result.out
    assert "--force" not in result.out
    assert result.out.endswith("eu-central-1a: 3 failed, 3 moved.\n")
    assert "3 failed, 3 pending" in result.err


def test_cluster_that_still_uses_awseip_is_moved_by_pacemaker(fleet: Fleet, evacuate: Run) -> None:
    web = fleet.add("web")
    web.changes = {node: {"externally_managed": ("eip",)} for node in web.instances}
    fleet.sleep(30)
    assert fleet.invoke("status", {"cluster": "web"})["state"] == "not_set_up"
    assert get_states(evacuate()) == {"web": "moved"}
    assert web.running == {"eip": "n2"}


def test_target_with_the_highest_priority_is_preferred(fleet: Fleet, evacuate: Run) -> None:
    fleet.add("web", "abc", priorities={"n3": 10})
    assert evacuate().status == ExitCode.OK
    assert fleet.locate_ips("web") == ["n3"]


def test_unverified_instance_is_not_a_target(fleet: Fleet, evacuate: Run) -> None:
    fleet.add("web", "aa")
    fleet.sleep(30)
    clone = Node(
        "i-clone", "eni-clone", ("10.0.0.9",), registered_incarnation=1, zone="eu-central-1b"
    )
    assert fleet.store.register("web", clone, ()) is None
    fleet.arbiter.on_report(node_report(3, instance_id="i-clone"), fleet.now_ms)
    (move,) = evacuate().response["moves"]
    assert (move["state"], move["message"].split()[0]) == ("failed", "n3")
    assert not fleet.list_requests()


def test_unreachable_active_node_causes_a_failover(fleet: Fleet, evacuate: Run) -> None:
    web = fleet.add("web")
    fleet.sleep(5)
    web.dead = ("n1",)
    fleet.sleep(90)
    assert evacuate().status == ExitCode.OK
    assert (fleet.locate_ips("web"), fleet.list_requests()) == (["n2"], ["failover"])


@pytest.mark.parametrize(("group", "requests"), [("service", 1), (None, 2)])
def test_each_resource_group_gets_one_request(
    fleet: Fleet, evacuate: Run, group: str | None, requests: int
) -> None:
    fleet.add("web", resources="eip admin", group=group)
    assert evacuate().status == ExitCode.OK
    assert (fleet.locate_ips("web"), len(fleet.list_requests())) == (["n2", "n2"], requests)


def test_failed_request_is_explained_and_not_repeated(fleet: Fleet, evacuate: Run) -> None:
    fleet.add("web", "abc", "eip admin", group="service", is_start_failing=True)
    result = evacuate("--yes")
    assert (result.status, len(fleet.list_requests())) == (ExitCode.PROBLEMS, 1)
    assert "nginx did not start" in result.out


def test_request_that_fails_after_the_ip_has_moved_is_reported(fleet: Fleet, evacuate: Run) -> None:
    fleet.add("web", fails_after_ip_moves=True)
    result = evacuate()
    assert (result.status, get_states(result)) == (ExitCode.PROBLEMS, {"web": "failed"})
    assert "nginx failed on n2" in result.out


def test_service_that_moves_back_is_reported_as_failed(fleet: Fleet, evacuate: Run) -> None:
    web = fleet.add("web")
    fleet.add("slow", resources="eip admin")
    fleet.on_tick = lambda: (
        fleet.read("web").addresses["eip"].request or web.running.update(eip="n1")
    )
    result = evacuate()
    assert get_states(result) == {"slow": "moved", "web": "failed"}
    assert "moved back" in result.out


def test_services_that_move_during_the_prompt_get_no_request(
    fleet: Fleet, evacuate: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    clusters = fleet.add("left", "abc"), fleet.add("entered", "ba")

    def confirm(*_arguments: Any, **_options: Any) -> None:
        for cluster in clusters:
            cluster.running["eip"] = "n2"
        fleet.sleep(5)

    monkeypatch.setattr(Context, "confirm", confirm)
    assert get_states(evacuate("--json")) == {"left": "moved", "entered": "failed"}
    assert not fleet.list_requests()


def test_second_run_after_ctrl_c_keeps_the_pending_requests(fleet: Fleet, evacuate: Run) -> None:
    def interrupt() -> None:
        if fleet.list_requests():
            fleet.on_tick = lambda: None
            raise KeyboardInterrupt

    for number in range(5):
        fleet.add(f"web-{number}")
    fleet.on_tick = interrupt
    first = evacuate()
    assert first.status == ExitCode.INTERRUPTED
    assert sorted(get_states(first).values()) == ["pending"] * 4 + ["planned"]
    assert list(get_states(evacuate()).values()) == ["moved"] * 5
    third = evacuate("--json")
    assert (third.status, third.response["moves"], len(fleet.list_requests())) == (0, [], 5)


def test_lambda_throttling_and_lost_responses_are_retried(
    fleet: Fleet, evacuate: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    faults = {
        "list": ["throttled", ""] + ["throttled"] * 4,
        "switchover": ["throttled", "throttled", "lost"],
    }

    def invoke(_self: object, action: str, payload: Mapping[str, Any]) -> Any:
        fault = faults[action].pop(0) if faults[action] else ""
        if fault == "throttled":
            raise CommandError("TooManyRequestsException", ExitCode.UNREACHABLE)
        response = fleet.invoke(action, payload)
        if fault == "lost":
            raise CommandError("AWS did not respond", ExitCode.UNKNOWN)
        return response

    monkeypatch.setattr(ControlPlane, "_invoke", invoke)
    fleet.add("web")
    assert evacuate().status == ExitCode.OK
    assert (fleet.locate_ips("web"), fleet.list_requests()) == (["n2"], ["switchover"])


def test_permanent_throttling_times_out_and_stops_no_service(fleet: Fleet, evacuate: Run) -> None:
    fleet.add("web")
    fleet.capacity = 0
    result = evacuate("--yes --timeout 3")
    assert (result.status, fleet.list_requests()) == (ExitCode.TIMEOUT, [])
    assert "RequestLimitExceeded" in result.out


def test_cluster_in_unknown_location_prevents_success(fleet: Fleet, evacuate: Run) -> None:
    fleet.add("web")
    fleet.add("mail")
    fleet.unreadable.add("mail")
    instances = {"n1": instance_id(9_999)}
    fleet.clusters["new"] = FakeCluster(instances, {"n1": "a"}, running={"eip": "no node"})
    result = evacuate()
    assert result.status == ExitCode.PROBLEMS
    assert get_states(result) == {"web": "moved", "mail": "failed", "new": "failed"}


@pytest.mark.parametrize(
    ("options", "status", "text"),
    [
        ("--dry-run --yes", ExitCode.OK, "1 planned"),
        ("", ExitCode.USAGE, "Pass --yes"),
        ("--yes --zone eu-central-1", ExitCode.USAGE, "eu-central-1a, eu-central-1b"),
    ],
)
def test_dry_run_missing_confirmation_or_mistyped_zone_changes_nothing(
    fleet: Fleet, evacuate: Run, options: str, status: ExitCode, text: str
) -> None:
    fleet.add("web")
    result = evacuate(options)
    assert (result.status, fleet.list_requests()) == (status, [])
    assert text in result.out + result.err


@pytest.mark.parametrize("confirmation", ["", "--yes"])
@pytest.mark.parametrize(
    "command", ["evacuate --zone eu-central-1a", "switchover web --to n2", "failover web --to n2"]
)
def test_missing_promotion_order_is_shown_before_the_confirmation(
    fleet: Fleet,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    command: str,
    confirmation: str,
) -> None:
    def decline(*_arguments: object, **_options: object) -> None:
        raise CommandError("Declined", ExitCode.REFUSED)

    unordered = ResourceState("stopped", 0, could_run=True, starts_before_promotion=True)
    fleet.add("web", changes={"n2": {"resources": {"eip": unordered}}})
    fleet.sleep(1)
    monkeypatch.setattr(Context, "confirm", decline)
    monkeypatch.setattr("sys.argv", f"eip-arbiter {command} {confirmation}".split())
    with pytest.raises(SystemExit):
        main()
    assert "sudo eip-agent setup" in capsys.readouterr().err
