"""The chores. Each returns the most that it may cost, which is what it costs with a stock agent."""

from __future__ import annotations

import random
import signal
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from math import inf

from tests.cluster.harness.checks import Limits
from tests.cluster.harness.procedures import allocate_ip, follow_new_ip, leave, migrate
from tests.support.real_cluster.change_ip import run_replace

# A chore's downtime depends on the machine's load, so only its absence is checked.
FREE = Limits()
BY_HAND = Limits(inf)
RESTART = Limits(inf, restarts=1)
MOVE = replace(RESTART, moves=1)

_REDIS = "runuser -u redis -- redis-server /etc/redis/lab.conf --daemonize yes"
_PROMOTE = "until redis-cli replicaof no one | grep OK; do sleep 0.2; done"
_BY_HAND = {
    "nginx": ("nginx", "nginx -s stop"),
    "redis": (f"{_REDIS}; {_PROMOTE}", "redis-cli shutdown"),
}
"""The commands that start and stop a service without Pacemaker."""

CHORES = {}
_DECK = []


def chore(weight=1, *, applies=lambda _variant: True):
    """Register a chore for the variants to which it applies. The weight makes it more frequent."""

    def register(function):
        CHORES[function.__name__] = function
        _DECK.extend([(function.__name__, applies)] * weight)
        return function

    return register


def draw_chores(variant, seed, count):
    """Return the words of a seed. Every chore comes up once before the deck is shuffled again."""
    rng, words = random.Random(seed), []  # noqa: S311 - This is no secret.
    names = [name for name, applies in _DECK if applies(variant)]
    while len(words) < count:
        words += [f"{name}:{rng.randrange(1000)}" for name in rng.sample(names, len(names))]
    return words[:count]


def migrate_cluster(cluster):
    """Add the cluster, and confirm that a database starts read-only."""
    migrate(cluster, setup_options="--allow-dummy" if cluster.service.is_promotable else "")


@chore(2)
def refresh(op):
    op.run(
        op.pick(
            "pcs resource refresh --force",
            "crm resource refresh eip",
            "crm resource refresh {top}",
            "crm_resource --refresh --node {active}",
            "crm_resource --refresh --node {standby}",
            "pcs resource cleanup",
            "crm resource cleanup eip",
        )
    )
    return FREE


@chore(2)
def standby(op):
    node = op.pick(op.active, op.standby)
    op.run(op.pick(f"pcs node standby {node}", f"crm node standby {node}"))
    op.expect_served(op.standby if node == op.active else op.active)
    op.expect_warning()
    op.run(op.pick(f"pcs node unstandby {node}", f"crm_standby --node {node} --delete"))
    return MOVE if node == op.active else FREE


@chore(2)
def move(op):
    forms = [
        "pcs resource ban {top} {active} {role} -> pcs resource clear {top}",
        "crm_resource --move -r {top} --node {standby} {role} -> crm_resource --clear -r {top}",
    ]
    if not op.is_database:  # These would stop a copy, or would not move the primary.
        forms += [
            "pcs resource ban eip {active} -> pcs resource clear eip",
            "pcs resource move {top}",
            "crm resource move {top} force -> crm resource clear {top}",
        ]
    op.run(op.pick(*forms))
    op.expect_served(op.standby)
    return MOVE


@chore()
def switchover(op):
    op.do(op.cluster.switch_over)
    if not op.cluster.has_arbiter:
        op.run("crm_resource --clear -r {top}")
    return MOVE


@chore(2)
def restart(op):
    form = op.pick(
        "pcs resource restart {0}",
        "crm resource restart {0}",
        "pcs resource disable {0} -> pcs resource enable {0}",
        "pcs node standby --all -> pcs node unstandby --all",
    )
    with op.stop_on_purpose():
        op.run(form.format(op.pick("eip", op.top)))
    return MOVE  # A stopped resource has no stickiness.


@chore()
def change_parameter(op):
    if op.is_overlay:
        op.run("pcs resource update eip iflabel=v{number}")
    elif op.is_database:
        op.run("pcs resource update redis tunnel_host=x{number}")
    else:
        op.run("crm resource param nginx set status10regex x{number}")
    return MOVE if op.is_database else RESTART  # Both copies of a database restart.


@chore(3)
def tune(op):
    op.run(
        op.pick(
            "crm configure rsc_defaults failure-timeout=6{number}",
            "pcs resource defaults update failure-timeout=7{number}",
            "pcs resource op defaults update timeout=6{number}",
            "pcs resource update eip op monitor interval=1{number}s",
            "pcs resource meta eip description=x{number}",
            "crm resource trace eip monitor -> crm resource untrace eip monitor",
            "pcs constraint location add c{number} {top} {active} 0"
            " -> pcs constraint delete c{number}",
            "pcs resource create spare ocf:pacemaker:Dummy"
            " -> pcs constraint location add s spare n2 0 resource-discovery=never"
            " -> crm resource refresh -> pcs resource delete spare",
        )
    )
    return FREE


@chore(2)
def add_or_delete(op):
    """Add a server that needs the IP at its start, add a helper before the IP, or delete one."""
    added = op.list_added_resources()
    kind = op.pick("media", "helper", "delete") if len(added) < 2 else "delete"
    if kind == "delete" and added:
        name = op.pick(*added)
        # Without --force, pcs can wait forever for a resource that the deleted one blocks.
        op.run(op.pick("pcs resource delete --force ", "crm --force configure delete ") + name)
        return RESTART
    is_after = kind == "media" and not op.is_overlay
    name = f"{'media' if is_after else 'helper'}{op.number}x{len(added)}"
    create = f"pcs resource create {name} ocf:{'lab:media' if is_after else 'pacemaker:Dummy'}"
    if op.is_overlay or op.is_database:
        order = f"eip then {name}" if is_after else f"{name} then eip"
        colocate = f"pcs constraint colocation add {name} with eip"
        edit = f"{create}; {colocate}; pcs constraint order {order}".replace("pcs", "pcs -f /run/x")
        op.run(f"pcs cluster cib /run/x; {edit}; pcs cluster cib-push /run/x --config")
        if op.cluster.has_arbiter and not op.cluster.fencing.is_enabled:
            op.run("eip-agent setup --yes")  # The status asks for this, to set `multiple-active`.
    else:
        op.run(f"{create} --group {{top}} --{'after' if is_after else 'before'} eip")
    return RESTART


@chore(2)
def back_up_and_restore(op):
    op.run(
        op.pick(
            "crm configure show > /run/saved -> crm --force configure load update /run/saved",
            "pcs cluster cib /run/saved -> pcs cluster cib-push /run/saved --config",
            "cibadmin -Q -o resources > /run/saved -> cibadmin -R -o resources -x /run/saved",
            "pcs resource config --output-format=cmd > /run/saved"
            " -> cibadmin --empty > /run/copy; sed 's|^pcs|pcs -f /run/copy|' /run/saved | sh -e",
        )
    )
    return FREE


@chore()
def debug(op):
    """Run the IP's actions by hand, and refresh, which finds whatever they have left behind."""
    forms = [
        ("debug-monitor", op.active),
        ("debug-monitor", op.standby),
        ("debug-start", op.active),
    ]
    if op.cluster.has_arbiter:  # A stock agent would take the IP away from the clients.
        forms.append(("debug-start", op.standby))
    action, node = op.pick(*forms)
    op.run(f"pcs resource {action} eip || true -> pcs resource refresh --force", node)
    return FREE


@chore(2)
def restart_node(op):
    node = op.pick(op.active, op.standby)
    op.do(op.cluster.stop_corosync, node)
    if op.pick(False, True):
        op.reboot(node)
    op.expect_warning()
    op.start_cluster()
    return MOVE if node == op.active else FREE


@chore()
def restart_cluster(op):
    """Stop the cluster. In an emergency, serve the clients by hand meanwhile."""
    cluster, is_emergency = op.cluster, op.pick(True, False)
    with op.stop_on_purpose():
        for node in (op.standby, op.active):
            if is_emergency:
                op.do(cluster.machines.node(node).kill, "pacemakerd", signal.SIGTERM)
            else:
                op.do(cluster.stop_corosync, node)
        if is_emergency and op.app in _BY_HAND:
            op.move_ip_in_ec2(op.active)  # `awseip` has released it.
            start, stop = _BY_HAND[op.app]
            op.do(cluster.run, start, op.active)
            op.expect_served(op.active)
            op.do(cluster.run, stop, op.active)
        op.start_cluster()
    return replace(MOVE, lost_writes=inf)  # Pacemaker might promote the outdated copy.


@chore()
def restart_agent(op):
    node = op.pick(op.active, op.standby)
    if op.cluster.has_arbiter and op.cluster.machines.node(node).can_reboot:
        op.do(op.cluster.kill_agent, node, signal.SIGTERM)
        op.cluster.start_agent(node)
    elif op.cluster.has_arbiter:
        op.run("systemctl restart eip-agent", node)
    return FREE


@chore()
def set_up_again(op):
    if op.cluster.has_arbiter:
        op.run("eip-agent setup --yes", op.pick(op.active, op.standby))
    return FREE


@chore(applies=lambda variant: not variant.has_overlay_ip)
def replace_elastic_ip(op):
    if op.cluster.has_arbiter:
        new = allocate_ip(op.cluster)
        with ThreadPoolExecutor(1) as workstation:
            command = workstation.submit(op.do, run_replace, op.cluster, new)
            follow_new_ip(op.cluster, new)
            command.result()
    return RESTART


@chore()
def leave_and_return(op):
    """Leave, perhaps move the service with the restored stock agent, and migrate again."""
    if not op.cluster.has_arbiter:
        return FREE
    op.do(leave, op.cluster)
    cost = op.pick(lambda _: FREE, move)(op)
    op.cluster.wait_until_ready()
    op.do(migrate_cluster, op.cluster)
    return cost


@chore()
def crash(op):
    cluster = op.cluster
    if op.pick(True, False) or not cluster.machines.node(op.active).can_reboot:
        op.do(cluster.service.crash, op.active)
        cluster.wait(cluster.pacemaker.list_failed_actions, "Pacemaker has noticed")
    else:
        op.do(cluster.power_off, op.active)
    cluster.wait_until_served()
    cluster.rejoin()
    op.wait_for_pacemaker()
    op.run("pcs resource cleanup")
    return replace(MOVE, lost_writes=20, fenced_nodes=1)


def _force(op, action, node, names):
    """Start or stop resources as `pcs resource debug-start` does, but with a longer timeout."""
    commands = (f"crm_resource --force-{action} -r {name} -T 120" for name in names)
    op.run("; ".join(commands), node)


def _restart_by_hand(op):
    _force(op, "stop", op.active, [op.app])
    _force(op, "start", op.active, [op.app])
    return BY_HAND


def _move_by_hand(op):
    """Move everything. A start of the IP's resource must move the IP, or fail."""
    added = op.list_added_resources()
    _force(op, "stop", op.active, [*added, op.app, "eip"])
    if op.is_overlay and op.cluster.has_arbiter:  # The manual requires this step.
        op.move_ip_in_ec2(op.standby)
    op.run("crm_resource --force-start -r eip -T 120 || touch /run/refused", op.standby)
    was_refused = op.cluster.run("rm -v /run/refused 2>/dev/null || true", op.standby)
    _force(op, "start", op.standby, [op.app])
    if was_refused or not op.expect_served(op.standby):
        op.move_ip_in_ec2(op.standby)
        op.cluster.observe(op.cluster.world.metadata_lag_seconds)
    _force(op, "start", op.standby, ["eip", *added])
    return replace(BY_HAND, moves=1)


def _restart_cluster_software(op):
    for node in (op.standby, op.active):
        op.do(op.cluster.stop_corosync, node)
    op.start_cluster()
    return FREE


def _reboot_active_node(op):
    if not op.cluster.machines.node(op.active).can_reboot:
        return _restart_cluster_software(op)
    added = op.list_added_resources()
    for node in (op.standby, op.active):
        op.do(op.cluster.stop_corosync, node)
    op.reboot(op.active)
    op.start_cluster()
    _force(op, "start", op.active, ["eip"] * op.is_overlay + [op.app, *added])
    return BY_HAND


@chore(4)
def maintain(op):
    """Tell Pacemaker to leave the service alone, work by hand, refresh, and end that mode."""
    begin, end = op.pick(
        ("pcs property set maintenance-mode=true", "pcs property set maintenance-mode=false"),
        ("crm maintenance on", "crm maintenance off"),
        ("pcs node maintenance --all", "pcs node unmaintenance --all"),
        ("pcs resource unmanage {0}", "pcs resource manage {0}"),
    )
    names = " ".join([op.top, "eip", *op.list_added_resources()])
    jobs = [lambda _: FREE, restart_agent]
    if not op.is_database:  # A database would also need a promotion by hand.
        jobs += [_restart_by_hand, _move_by_hand]
    if "unmanage" not in begin:  # Otherwise, Pacemaker would wait for the resources to stop.
        jobs += [_restart_cluster_software] + [_reboot_active_node] * (not op.is_database)
    op.run(begin.format(names))
    op.expect_warning()
    with op.stop_on_purpose():
        cost = op.pick(*jobs)(op)
    op.run(f"pcs resource refresh --force -> {end.format(names)}")
    return cost
