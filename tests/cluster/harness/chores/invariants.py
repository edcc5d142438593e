"""Does one chore, and checks what the client, the status and the nodes show afterward."""

from __future__ import annotations

import contextlib
import time
from math import inf
from subprocess import TimeoutExpired

from tests.cluster.harness import IP_RESOURCE
from tests.cluster.harness.checks import Limits, Measurements, Violation, find_limit_violations
from tests.cluster.harness.chores.catalog import CHORES
from tests.cluster.harness.chores.operator import Operator
from tools.lab.cluster.protocol import ClusterError

_ANY_COST = Limits(inf, inf, inf, inf, inf)
_TOLERANCE_SECONDS = 3
_UNDO = """pcs property set maintenance-mode=false; pcs node unmaintenance --all
pcs node unstandby --all; pcs resource manage {0} eip; pcs resource enable {0} eip
pcs resource clear {0}; pcs resource clear eip; pcs resource cleanup"""


def do_chore(cluster, word):
    """Do a chore such as "refresh:12". Return its operator, and what the chore has cost."""
    name, number = word.split(":")
    op, since = Operator(cluster, int(number)), time.monotonic()
    restarts, fenced = cluster.count_restarts(), len(cluster.fencing.fenced)
    lost_writes, outages = _count_lost_writes(cluster), _read_outages(cluster)
    try:
        limits = CHORES[name](op)
    except (AssertionError, ClusterError, TimeoutExpired) as error:
        op.violations.append(Violation("command", str(error)))
        limits = _ANY_COST
        _undo_unfinished_chore(op)
    cluster.observe(3)  # Instance metadata lags, so a restart can follow that late.
    op.wait_for_pacemaker()
    if not op.expect("served", "one node serves and has the IP", lambda: _is_served(cluster)):
        return op, None
    _check_nodes(op)
    # An agent repeats its prediction at the latest 60 s after a change.
    if not (is_ready := op.expect("status", "the cluster is ready", cluster.is_ready, 90)):
        op.steps.append(f"the status is: {cluster.read_status().get('message')}")
    cluster.active = cluster.world.holder()
    (cluster.standby,) = set(cluster.nodes) - {cluster.active}
    cost = Measurements(
        downtime_seconds=round(sum(cluster.measure_gaps(since)), 1),
        lost_writes=_count_lost_writes(cluster) - lost_writes,
        moves=cluster.count_moves(IP_RESOURCE, op.active, since),
        restarts=cluster.count_restarts() - restarts,
        fenced_nodes=len(cluster.fencing.fenced) - fenced,
        down_alerts=None,
    )
    op.violations += find_limit_violations(cost, limits)
    new = [entry for key, entry in _read_outages(cluster).items() if key not in outages]
    if cluster.has_arbiter and name not in ("leave_and_return", "replace_elastic_ip"):
        op.violations += find_history_violations(cost.downtime_seconds, new)
    if not is_ready:
        _restart_ip_resource(op)
    return op, cost


def find_history_violations(downtime_seconds, entries):
    """Yield a violation if the history invents an outage, or understates the client's downtime."""
    bounds = (entry["outage_ms"][1] for entry in entries)
    most_seconds = sum(inf if bound is None else bound / 1000 for bound in bounds)
    summaries = [entry["summary"] for entry in entries]
    if entries and not downtime_seconds:
        yield Violation("false_outage", f"No request failed, but the history has {summaries}")
    elif downtime_seconds > most_seconds + _TOLERANCE_SECONDS:
        yield Violation("missed_outage", f"{downtime_seconds} s, but the history has {summaries}")


def _undo_unfinished_chore(op):
    with contextlib.suppress(ClusterError):  # The checks report a cluster that stays broken.
        op.start_cluster()
        op.cluster.run(_UNDO.format(op.top))


def _restart_ip_resource(op):
    """Keep a start without the right IP from failing the checks of the later chores too."""
    op.cluster.run("crm_resource --restart --resource eip")
    op.wait_for_pacemaker()


def _is_served(cluster):
    node = cluster.client.get_serving_node(time.monotonic() - 1)
    return cluster.has_expected_instances(node) and cluster.world.holder() == node


def _count_lost_writes(cluster):
    return len(cluster.find_missing_writes(cluster.active) or ())


def _read_outages(cluster):
    if not cluster.has_arbiter:
        return {}
    cluster.run_reconciler()
    return {
        (each["at"], each["rule"]): each for each in cluster.read_history() if each["outage_ms"]
    }


def _check_nodes(op):
    """Check the IP that each added server has read at its start, failed actions and leftovers."""
    cluster, shell = op.cluster, op.cluster.machines.shell
    advertised = shell(cluster.world.holder(), "cat /run/media*.advertised 2>/dev/null || true")
    if wrong := set(advertised.split()) - {cluster.client.network.address}:
        wait_file = cluster.run("crm_resource -r eip -g wait_file 2>/dev/null || true")
        text = f"A server has started with {wrong}, and eip has {wait_file or 'no wait_file'}"
        op.violations.append(Violation("advertised", text))
        _restart_ip_resource(op)
    if failed := cluster.pacemaker.list_failed_actions():
        op.violations.append(Violation("failed_action", str(failed)))
        cluster.run("crm_resource --cleanup")
    op.expect("leftover", "no ban remains", lambda: not cluster.pacemaker.has_ban())
    find = "nft list tables | grep eip-agent || pgrep -f 'resource[.]d/eip-agent/.* st[o]p' || true"
    text = "no firewall rule or process of a stop remains"
    op.expect("leftover", text, lambda: not any(shell(node, find) for node in cluster.nodes))
