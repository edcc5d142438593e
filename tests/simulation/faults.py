"""The kinds of faults.

Each kind is a generator. The code before `yield` injects the fault, and the code after it ends the
fault. `World.repair` then restarts whatever is still down, as an operator would.
"""

from __future__ import annotations

import enum
import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from eip_contract.validation import MAX_COUNTER

from tests.simulation.model.error_rates import ErrorKind, Service
from tests.simulation.model.node import Node
from tests.simulation.model.pacemaker import Stack
from tests.simulation.model.ports import ObservedStore
from tools.lab.limits import Limit

if TYPE_CHECKING:
    from tests.simulation.world import World


@dataclass(frozen=True)
class Fault:
    """One fault of an episode.

    Attributes:
        kind: A key of `KINDS`.
        at: When the fault begins, in seconds since the start of the episode.
        seconds: How long it lasts. If infinite, it ends only after the service has recovered.
        node: The affected node. 0 is the node that is active when the episode begins.
        amount: A number from 0 to 1 that selects a variant or a severity.
        ends_after_move: If an IP moves during the fault, the fault ends this many seconds later.
    """

    kind: str
    at: float = 0.0
    seconds: float = 60.0
    node: int = 0
    amount: float = 0.5
    ends_after_move: float = math.inf


class Effect(enum.Enum):
    """What a fault may do to clients if it is the only fault."""

    NONE = "nothing"
    TAKEOVER = "an interruption and a move, if it affects the active node"
    PARTITION = "the same, but only with fencing or quorum to decide against the active node"
    REQUEST = "an interruption and a move to the affected node"
    DRIFT = "an interruption until the IP is back"
    OUTAGE = "an interruption until the fault ends, which is alerted"
    PLANNED_OUTAGE = "an interruption until the fault ends"


class Scope(enum.Enum):
    """What a fault does to the arbiter's knowledge, apart from the affected node's own reports."""

    NONE = "nothing"
    OUTAGE = "the arbiter receives no report from any node"
    SLOW_ARBITER = "any step may be late, which excuses a missed deadline but no wrong step"
    HIDDEN = "AWS may differ from the arbiter's state until the reconciler has run"
    SLOW_EC2 = "each EC2 call of the arbiter or a node may last until its timeout"


Injector = Callable[["World", Node, float], Iterator[None]]


@dataclass(frozen=True)
class Kind:
    """A kind of fault. `inject` takes the world, the affected node and `Fault.amount`."""

    inject: Injector
    effect: Effect
    scope: Scope


KINDS: dict[str, Kind] = {}


def _kind(effect: Effect = Effect.NONE, scope: Scope = Scope.NONE) -> Callable[[Injector], Any]:
    def register(inject: Injector) -> Injector:
        KINDS[inject.__name__] = Kind(inject, effect, scope)
        return inject

    return register


# Instances.


@_kind(Effect.TAKEOVER)
def power_loss(_world: World, node: Node, _amount: float) -> Iterator[None]:
    node.cut_power()
    yield
    node.boot()


@_kind(Effect.TAKEOVER)
def instance_stop(_world: World, node: Node, _amount: float) -> Iterator[None]:
    node.stop_instance()
    yield
    node.boot()


@_kind(Effect.TAKEOVER)
def reboot(world: World, node: Node, _amount: float) -> Iterator[None]:
    """Shut an instance down cleanly, and start it again. EC2 shows it as running throughout."""
    is_shutting_down = True

    def power_off_after_pacemaker() -> None:
        if is_shutting_down and node.host.stack is Stack.STOPPING:
            world.loop.at(0.5, power_off_after_pacemaker)
        elif is_shutting_down:
            node.cut_power()

    world.pacemaker.stop(node.host)
    power_off_after_pacemaker()
    yield
    is_shutting_down = False
    world.start_cluster(node)
    node.boot()


@_kind(Effect.TAKEOVER)
def replacement(world: World, node: Node, _amount: float) -> Iterator[None]:
    """Terminate an instance, and then launch another from its image, with the same node name."""
    world.terminate(node)
    world.launch(node)
    yield
    node.boot()


@_kind(Effect.OUTAGE)
def power_loss_everywhere(world: World, _node: Node, _amount: float) -> Iterator[None]:
    for node in world.nodes:
        node.cut_power()
    yield


@_kind(Effect.TAKEOVER)
def freeze(world: World, node: Node, _amount: float) -> Iterator[None]:
    """Suspend a whole instance, which later continues with outdated knowledge."""
    process, node.host.is_frozen = node.process, node.is_powered
    world.loop.freeze(process)
    node.pacemaker.update_network()
    yield
    node.host.is_frozen = False
    world.loop.thaw(process)
    node.pacemaker.update_network()
    node.start_agent()


@_kind()
def clock_step(_world: World, node: Node, amount: float) -> Iterator[None]:
    node.process.clock_offset += 7200 * (amount - 0.5)
    yield
    node.process.clock_offset = 0.0


@_kind()
def clone(world: World, node: Node, amount: float) -> Iterator[None]:
    """Launch images of one node or of all nodes. They have the tag, but form their own cluster."""
    clones = world.create_clones()
    for each in clones:
        if amount > 0.7 or each.name == node.name:
            world.launch(each)
            each.boot()
    yield
    for each in clones:
        if each.is_powered:
            world.terminate(each)


# Agents.


@_kind()
def dead_agent(_world: World, node: Node, _amount: float) -> Iterator[None]:
    node.agent_outages += 1
    node.kill_agent()
    yield
    node.agent_outages -= 1
    node.start_agent()


@_kind()
def agent_restart(world: World, node: Node, amount: float) -> Iterator[None]:
    """Kill an agent, which systemd starts again within a few seconds."""
    node.kill_agent()
    world.loop.at(world.region.limit_to_fault_phase(3 * amount), node.start_agent)
    yield


@_kind()
def frozen_agent(world: World, node: Node, _amount: float) -> Iterator[None]:
    process = node.process
    world.loop.freeze(process)
    yield
    if not node.host.is_frozen:
        world.loop.thaw(process)


@_kind()
def broken_commands(_world: World, node: Node, amount: float) -> Iterator[None]:
    """Make Pacemaker's commands fail or hang, while Pacemaker itself works."""
    fault = "fail" if amount < 0.5 else "hang"
    node.manager.faults[fault] += 1
    yield
    node.manager.faults[fault] -= 1


@_kind()
def aws_unreachable(_world: World, node: Node, _amount: float) -> Iterator[None]:
    node.aws_outages += 1
    yield
    node.aws_outages -= 1


@_kind()
def delayed_reports(_world: World, node: Node, amount: float) -> Iterator[None]:
    """Delay each report of one node by a different time of up to 40 s, which reorders them."""
    delays = (28 * amount**2, 2 + 38 * amount**2)
    node.report_delays.append(delays)
    yield
    node.report_delays.remove(delays)


@_kind()
def forged_reports(world: World, node: Node, _amount: float) -> Iterator[None]:
    """Send reports for another cluster, from another cluster, and with the highest counters."""
    if node.agent and (outgoing := node.agent.shared.snapshot.outgoing):
        report = replace(outgoing.report, seq=outgoing.report.seq + 1)
        cluster_id, instance_id = world.create_neighbor()
        for forged in (
            replace(report, cluster_id=cluster_id),
            replace(report, instance_id=instance_id),
            replace(report, incarnation=MAX_COUNTER, seq=MAX_COUNTER),
        ):
            world.observer.on_report_forged()
            world.region.put_report(forged)
    yield


# Corosync, Pacemaker and the service.


@_kind(Effect.PARTITION)
def partition(world: World, node: Node, amount: float) -> Iterator[None]:
    """Separate a node from the others. In a cluster of five, a second node may go with it."""
    size = 2 if len(world.nodes) > 4 and amount > 0.5 else 1
    names = [each.name for each in world.nodes[world.nodes.index(node) :][:size]]
    world.pacemaker.isolate(names)
    yield
    world.pacemaker.isolate(names, -1)


@_kind(Effect.TAKEOVER)
def cluster_stop(world: World, node: Node, _amount: float) -> Iterator[None]:
    world.pacemaker.stop(node.host)
    yield
    world.start_cluster(node)


@_kind(Effect.TAKEOVER)
def cluster_crash(world: World, node: Node, amount: float) -> Iterator[None]:
    """Kill Pacemaker, with or without Corosync. The service keeps running."""
    if node.host.stack is Stack.UP:
        world.pacemaker.kill(node.host, Stack.CRASHED if amount < 0.5 else Stack.DOWN)
    yield
    world.start_cluster(node)


@_kind()
def broken_fencing(world: World, node: Node, amount: float) -> Iterator[None]:
    """Keep one node or all nodes from fencing others."""
    hosts = world.pacemaker.hosts if amount > 0.5 else [node.host]
    for host in hosts:
        host.broken_fencing += 1
    yield
    for host in hosts:
        host.broken_fencing -= 1


@_kind(Effect.TAKEOVER)
def service_crash(world: World, node: Node, _amount: float) -> Iterator[None]:
    world.pacemaker.crash_service(node.host)
    yield


@_kind(Effect.TAKEOVER)
def broken_service(world: World, node: Node, _amount: float) -> Iterator[None]:
    """Crash the service on a node, and make each start there fail."""
    node.host.broken_starts += 1
    world.pacemaker.crash_service(node.host)
    yield
    node.host.broken_starts -= 1


# Operators.


def _exclude(world: World, setting: str, nodes: list[Node]) -> Iterator[None]:
    """Add nodes to a set in the CIB. The operator later removes them in every partition."""
    names, host = {node.name for node in nodes}, nodes[0].host
    if host.partition:
        world.pacemaker.configure(host, **{setting: getattr(host.cib, setting) | names})
    yield
    for host in world.pacemaker.hosts:
        world.pacemaker.configure(host, **{setting: getattr(host.cib, setting) - names})


def _set_flag(world: World, node: Node, setting: str) -> Iterator[None]:
    if node.host.partition:
        world.pacemaker.configure(node.host, **{setting: True})
    yield
    for host in world.pacemaker.hosts:
        world.pacemaker.configure(host, **{setting: False})


@_kind(Effect.TAKEOVER)
def standby_mode(world: World, node: Node, _amount: float) -> Iterator[None]:
    return _exclude(world, "standby", [node])


@_kind(Effect.TAKEOVER)
def ban(world: World, node: Node, _amount: float) -> Iterator[None]:
    return _exclude(world, "banned", [node])


@_kind(Effect.OUTAGE)
def ban_everywhere(world: World, _node: Node, _amount: float) -> Iterator[None]:
    return _exclude(world, "banned", world.nodes)


@_kind(Effect.PLANNED_OUTAGE)
def disabled_service(world: World, node: Node, _amount: float) -> Iterator[None]:
    return _set_flag(world, node, "is_disabled")


@_kind()
def maintenance_mode(world: World, node: Node, _amount: float) -> Iterator[None]:
    return _set_flag(world, node, "is_in_maintenance")


@_kind(Effect.REQUEST)
def switchover(world: World, node: Node, _amount: float) -> Iterator[None]:
    world.request_move("switchover", node)
    yield


@_kind(Effect.REQUEST)
def failover(world: World, node: Node, amount: float) -> Iterator[None]:
    """Request a failover, which may be forced, and cancel it if it is pending at the end."""
    request_id = world.request_move("failover", node, force=amount >= 0.5)
    yield
    world.cancel_request(request_id)


@_kind(Effect.DRIFT, Scope.HIDDEN)
def manual_move(world: World, node: Node, _amount: float) -> Iterator[None]:
    world.move_ip_manually(node)
    yield


@_kind(scope=Scope.HIDDEN)
def removed_tag(world: World, node: Node, amount: float) -> Iterator[None]:
    """Remove an instance's cluster tag, or mistype it."""
    ec2, instance_id = world.region.ec2, node.instance_id
    ec2.untagged.add(instance_id)
    if amount > 0.5:
        ec2.wrong_cluster_tags[instance_id] = "typo"
    yield
    ec2.untagged.discard(instance_id)
    ec2.wrong_cluster_tags.pop(instance_id, None)


@_kind(scope=Scope.HIDDEN)
def new_table(world: World, _node: Node, _amount: float) -> Iterator[None]:
    """Replace the table with an empty one, as after a new deployment."""
    world.region.store = ObservedStore(world.region)
    world.observer.on_table_replaced()
    yield


# AWS.


@_kind()
def refused_interface(world: World, node: Node, _amount: float) -> Iterator[None]:
    """Make EC2 deny all moves to a node."""
    interface_id = node.interface_id
    world.region.ec2.refused[interface_id] += 1
    yield
    world.region.ec2.refused[interface_id] -= 1


@_kind()
def refused_route_table(world: World, _node: Node, _amount: float) -> Iterator[None]:
    """Make EC2 deny all changes to one route table, so that a move changes only the others."""
    world.region.routes.forbidden[world.route_tables[0]] += 1
    yield
    world.region.routes.forbidden[world.route_tables[0]] -= 1


@_kind()
def blocked_fallback(_world: World, node: Node, amount: float) -> Iterator[None]:
    """Remove a node's permissions for EC2, or its route to EC2."""
    fault = "denied" if amount < 0.5 else "unreachable"
    node.ec2_faults[fault] += 1
    yield
    node.ec2_faults[fault] -= 1


@_kind()
def moves_interrupt_aws(world: World, _node: Node, _amount: float) -> Iterator[None]:
    """Let the nodes reach AWS via the public IP that an arriving Elastic IP replaces."""
    world.interrupting_faults += 1
    yield
    world.interrupting_faults -= 1


@_kind(scope=Scope.SLOW_ARBITER)
def report_backlog(world: World, _node: Node, amount: float) -> Iterator[None]:
    """Delay the reports of all nodes by the same time of up to 40 s. The reconciler is on time."""
    delays = (40 * amount, 40 * amount)
    for node in world.nodes:
        node.report_delays.append(delays)
    yield
    for node in world.nodes:
        node.report_delays.remove(delays)


def _add_errors(name: str, scope: Scope, rates: dict[ErrorKind, float]) -> None:
    """Define a fault that raises error rates. `Fault.amount` scales the rates that are below 1."""

    def inject(world: World, _node: Node, amount: float) -> Iterator[None]:
        scaled = {kind: rate if rate == 1 else rate * amount for kind, rate in rates.items()}
        for kind, rate in scaled.items():
            world.region.error_rates.begin(kind, rate)
        yield
        for kind, rate in scaled.items():
            world.region.error_rates.end(kind, rate)

    KINDS[name] = Kind(inject, Effect.NONE, scope)


_add_errors("dynamodb_outage", Scope.OUTAGE, {"dynamodb_error": 1})
_add_errors("lambda_outage", Scope.OUTAGE, {"function_error": 1})
_add_errors("ec2_outage", Scope.NONE, {"ec2_error": 1})
_add_errors("metadata_outage", Scope.NONE, {"metadata_error": 1})
_add_errors("url_outage", Scope.NONE, {"url_error": 1})
_add_errors("bus_outage", Scope.SLOW_ARBITER, {"publish_error": 1})
_add_errors("dropped_reports", Scope.OUTAGE, {"url_error": 1, "event_loss": 1})
_add_errors("throttled_reports", Scope.SLOW_ARBITER, {"url_error": 1, "publish_error": 0.99})
_add_errors(
    "unreliable_reports",
    Scope.SLOW_ARBITER,
    {
        "url_error": 1,
        "event_loss": 0.3,
        "event_duplicate": 0.5,
        "event_late": 0.3,
        "event_reordered": 0.9,
    },
)
_add_errors(
    "unreliable_dynamodb",
    Scope.SLOW_ARBITER,
    {
        "dynamodb_error": 0.2,
        "dynamodb_lost_reply": 0.2,
        "dynamodb_retried": 0.3,
        "dynamodb_slow": 0.8,
    },
)
_add_errors(
    "unreliable_lambda", Scope.SLOW_ARBITER, {"invocation_crash": 0.2, "invocation_stall": 0.1}
)
_add_errors(
    "unreliable_ec2",
    Scope.HIDDEN,
    {"ec2_error": 0.4, "ec2_lost_reply": 0.5, "ec2_late": 0.5, "ec2_slow": 0.5},
)


# Slow responses and lost responses. Unlike the errors above, they affect every call, and every call
# takes effect. A retry therefore does not help, and the service still appears to be up.


def _add_delay(service: Service, scope: Scope, max_seconds: float) -> None:
    """Define a fault that delays each call by `Fault.amount` times `max_seconds`."""

    def inject(world: World, _node: Node, amount: float) -> Iterator[None]:
        delays = world.region.error_rates.delays[service]
        delays.append(amount * max_seconds)
        yield
        delays.remove(amount * max_seconds)

    KINDS[f"slow_{service}"] = Kind(inject, Effect.NONE, scope)


# DynamoDB and EC2 respond just within the arbiter's timeouts. A later response is a lost response.
_add_delay("dynamodb", Scope.NONE, 0.95)
_add_delay("ec2", Scope.SLOW_EC2, 4.0)
_add_delay("lambda", Scope.SLOW_ARBITER, 4.0)
_add_errors("lost_dynamodb_write_responses", Scope.SLOW_ARBITER, {"dynamodb_write_timeout": 1})
_add_errors(
    "lost_dynamodb_responses",
    Scope.SLOW_ARBITER,
    {"dynamodb_write_timeout": 1, "dynamodb_read_timeout": 1},
)
_add_errors("lost_ec2_write_responses", Scope.SLOW_EC2, {"ec2_lost_reply": 1})
_add_errors("lost_ec2_responses", Scope.SLOW_EC2, {"ec2_lost_reply": 1, "ec2_read_timeout": 1})
_add_errors("lost_lambda_responses", Scope.NONE, {"url_timeout": 1})

TAKEOVER_LIMITS = {
    "slow_dynamodb": Limit.SLOW_DYNAMODB_TAKEOVER,
    "slow_ec2": Limit.SLOW_TAKEOVER,
    "slow_lambda": Limit.SLOW_TAKEOVER,
    "lost_dynamodb_write_responses": Limit.LOST_RESPONSE_TAKEOVER,
    "lost_dynamodb_responses": Limit.LOST_RESPONSE_TAKEOVER,
    "lost_ec2_write_responses": Limit.LOST_RESPONSE_TAKEOVER,
    "lost_ec2_responses": Limit.LOST_RESPONSE_TAKEOVER,
    "lost_lambda_responses": Limit.LOST_RESPONSE_TAKEOVER,
}
"""How long clients may wait for the IP if the active node dies during each of these faults."""
NEEDS_FALLBACK = ("lost_dynamodb_write_responses", "lost_dynamodb_responses")
"""The faults among them during which the arbiter cannot take a lease."""
DEATHS = ("power_loss", "instance_stop")
CLEAN_SHUTDOWNS = ("reboot", "cluster_stop")
