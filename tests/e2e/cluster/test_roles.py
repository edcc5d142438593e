"""Tests floating IPs that follow a primitive resource, a group and a promotable clone.

The cluster has one Elastic IP for each of these resources:

- `eip` uses this project's resource agent, and is the first member of the group `web`.
- `web` is a group, which the agent observes as a whole.
- `db` is a promotable clone, which the agent only observes.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.e2e.cluster.helpers import get_peer, read_cib
from tools.lab.cluster.real import RealCluster
from tools.lab.deployment import CLUSTER_ID, START_TIMEOUT_SECONDS, get_status
from tools.lab.environment import ALERT_AGENT, STATE_FILE, Environment, install_agents, real_cluster
from tools.lab.random_faults.pacemaker_log import PacemakerLogs
from tools.lab.solutions import EipArbiter

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(240)]

RESOURCES = ("eip", "web", "db")
COLOCATION = ("Promoted", "db-clone", "with", "Started", "web", "INFINITY")
STATE_FILES = (STATE_FILE, "/run/resource-agents/Dummy-app.state")
"""The files that `eip` and `app` write when they start."""
TIMEOUT_SECONDS = 45.0


@pytest.fixture(scope="module")
def env() -> Iterator[Environment]:
    with real_cluster(resources=RESOURCES) as env:
        install_agents(env, resources=" ".join(RESOURCES))
        pcs = env.cluster.pcs
        pcs("n1", "alert", "create", "id=eip-agent", f"path={ALERT_AGENT}")
        start = ("op", "start", f"timeout={START_TIMEOUT_SECONDS}s")
        meta = ("meta", "multiple-active=block")
        pcs("n1", "resource", "create", "eip", "ocf:eip-arbiter:eip", *start, *meta)
        pcs("n1", "resource", "create", "app", "ocf:heartbeat:Dummy")
        pcs("n1", "resource", "group", "add", "web", "eip", "app")
        pcs("n1", "resource", "meta", "app", "multiple-active=stop_unexpected")
        pcs("n1", "resource", "create", "db", "ocf:pacemaker:Stateful", "promotable")
        pcs("n1", "constraint", "colocation", "add", *COLOCATION)
        yield env


@pytest.fixture(autouse=True)
def print_history(env: Environment) -> Iterator[None]:
    """Print the arbiter's history after each test. pytest shows it if the test fails."""
    yield
    response = env.aws.invoke("Api", {"action": "history", "cluster": CLUSTER_ID}).result or {}
    for line in reversed(response.get("entries", [])):
        print(line["at"], line["message"])  # noqa: T201


def get_active_resources(cluster: RealCluster, node: str) -> set[str]:
    """Return the resources that a node reports running locally. `db` counts only if promoted."""
    view = cluster.view(node)
    if view is None:
        return set()
    return {
        resource.id
        for resource in view.resources
        if node in resource.running_on
        and resource.role == ("Promoted" if resource.id == "db" else "Started")
        and resource.pending is None
    }


def wait_until_all_on(env: Environment, node: str) -> None:
    """Wait until a node runs all resources and has all IPs."""

    def has_everything() -> bool:
        return all(env.world.holder(name) == node for name in RESOURCES) and get_active_resources(
            env.cluster, node
        ) == {"eip", "app", "db"}

    env.cluster.wait_until(has_everything, f"{node} has all resources and IPs", TIMEOUT_SECONDS)


def wait_for_active_node(env: Environment) -> tuple[str, str]:
    """Wait until one node serves all IPs. Return the active and standby nodes."""
    env.cluster.wait_online()
    env.cluster.wait_until(
        lambda: (
            len({env.world.holder(name) for name in RESOURCES}) == 1
            and env.world.holder() is not None
        ),
        "one node has all IPs",
        TIMEOUT_SECONDS,
    )
    active = env.world.holder()
    assert active is not None
    wait_until_all_on(env, active)
    env.cluster.wait_until(
        lambda: {node["pacemaker"] for node in get_status(env.aws)["nodes"]} == {"online"},
        "both nodes report that they are online",
        TIMEOUT_SECONDS,
    )
    return active, get_peer(active)


def get_grant_rules(env: Environment) -> dict[str, str]:
    """Return the ID of the rule that last granted each resource's IP."""
    return {
        address["resource"]: address["granted_by"] for address in get_status(env.aws)["addresses"]
    }


def test_planned_stop_moves_the_group_the_promoted_role_and_all_ips(env: Environment) -> None:
    active, standby = wait_for_active_node(env)
    started_at = env.aws.journal.now()
    env.cluster.stop(active)
    wait_until_all_on(env, standby)
    moves = env.aws.journal.moves(since=started_at)
    assert len([move for move in moves if move.to_instance]) == len(RESOURCES)
    grants = get_grant_rules(env)
    env.cluster.start(active)
    # The group's IP is either released (R061), or follows the IP of its first member (R073). The
    # latter happens if that IP moves before the old node reports that the whole group has stopped.
    assert grants.pop("web") in ("R061", "R073")
    assert grants == {"eip": "R061", "db": "R061"}


def test_power_loss_moves_all_ips(env: Environment) -> None:
    active, standby = wait_for_active_node(env)
    started_at = env.aws.journal.now()
    env.cluster.power_off(active)
    wait_until_all_on(env, standby)
    moves = env.aws.journal.moves(since=started_at)
    assert get_grant_rules(env) == dict.fromkeys(RESOURCES, "R070")
    assert [move.to_instance for move in moves] == [env.world.nodes[standby].instance_id] * 3
    env.cluster.power_on(active)


def test_node_that_rejoins_after_a_corosync_crash_does_not_restart_the_group(
    env: Environment,
) -> None:
    active, standby = wait_for_active_node(env)
    env.cluster.kill_corosync(active)
    wait_until_all_on(env, standby)
    start_times = [env.cluster.node(standby).path(path).stat().st_mtime_ns for path in STATE_FILES]
    env.cluster.restart_cluster_stack(active)
    assert wait_for_active_node(env) == (standby, active)
    env.cluster.wait_until(
        lambda: not get_active_resources(env.cluster, active) & {"eip", "app"},
        f"the group stops on {active}",
        TIMEOUT_SECONDS,
    )
    assert start_times == [
        env.cluster.node(standby).path(path).stat().st_mtime_ns for path in STATE_FILES
    ]


def is_ready_for_switchover(env: Environment, active: str, target: str) -> bool:
    """Return True if no failure remains, and the arbiter knows that `target` can take over."""
    if not EipArbiter().is_steady(env):
        return False
    dry_run = {"action": "switchover", "cluster": CLUSTER_ID, "target": target, "dry_run": True}
    if env.aws.invoke("Api", dry_run).result["outcome"] != "would-move":
        return False
    plan = env.aws.invoke("Api", {"action": "doctor", "cluster": CLUSTER_ID}).result
    return any(
        (ip["resource"], ip["from"], ip["to"], ip["reasons"]) == ("eip", active, target, [])
        for ip in plan.get("failovers", [])
    )


def test_switchover_moves_the_whole_group(env: Environment) -> None:
    active, standby = wait_for_active_node(env)
    # A node that has just rejoined is online before it reports that it can run the service.
    env.cluster.wait_until(
        lambda: is_ready_for_switchover(env, active, standby), f"{standby} can take over", 120
    )
    request = {
        "action": "switchover",
        "cluster": CLUSTER_ID,
        "active_node": active,
        "target": standby,
    }
    response = env.aws.invoke("Api", {**request, "resource": "eip"}).result
    assert response["outcome"] in ("accepted", "moved"), response
    wait_until_all_on(env, standby)
    wait_until_request_ends(env)


def test_failover_request_for_the_clone_moves_only_the_promoted_role(env: Environment) -> None:
    active, standby = wait_for_active_node(env)
    listing = env.cluster.pcs("n1", "constraint", "colocation", "config", "--full")
    env.cluster.pcs("n1", "constraint", "delete", listing.rpartition("id:")[2].strip(" ()\n"))
    request = {"action": "failover", "cluster": CLUSTER_ID, "target": standby, "resource": "db"}
    log = env.cluster.node(active).disk / "var/log/pacemaker/pacemaker.log"
    operations = PacemakerLogs({active: log})
    operations.read_new_operations("db")
    # The arbiter refuses the request until the target reports that Pacemaker can now promote it.
    env.cluster.wait_until(
        lambda: env.aws.invoke("Api", request).result["outcome"] in ("accepted", "moved"),
        f"the failover to {standby} is accepted",
        TIMEOUT_SECONDS,
    )
    env.cluster.wait_until(
        lambda: (
            get_active_resources(env.cluster, standby) == {"db"}
            and env.world.holder("db") == standby
        ),
        f"db promoted on {standby}",
        TIMEOUT_SECONDS,
    )
    wait_until_request_ends(env)
    assert env.world.holder("eip") == active
    view = env.cluster.view(standby)
    instances = [r.running_on for r in view.resources if r.id == "db"] if view else []
    assert sorted(instances) == [("n1",), ("n2",)], "the demoted instance must keep running"
    assert {each.action for each in operations.read_new_operations("db")} - {"monitor"} == {
        "demote"
    }
    env.cluster.pcs("n1", "constraint", "colocation", "add", *COLOCATION)


def wait_until_request_ends(env: Environment) -> None:
    """Wait until no failover request is pending and its Pacemaker constraints are removed."""

    def has_ended() -> bool:
        constraints = read_cib(env.cluster, "constraints")
        addresses = get_status(env.aws)["addresses"]
        return not any(a["request"] for a in addresses) and "eip-arbiter-move-" not in constraints

    env.cluster.wait_until(has_ended, "the request and its constraints are gone", TIMEOUT_SECONDS)


def test_replacement_instance_with_the_same_node_name_can_take_over(env: Environment) -> None:
    active, standby = wait_for_active_node(env)
    env.cluster.power_off(standby)
    old = env.world.nodes[standby].instance_id
    new = env.world.replace(standby)
    assert new.instance_id != old
    env.cluster.power_on(standby)
    assert wait_for_active_node(env) == (active, standby)
    env.cluster.stop(active)
    wait_until_all_on(env, standby)
    ec2_states = {node["instance"]: node["ec2"] for node in get_status(env.aws)["nodes"]}
    assert ec2_states.keys() >= {node.instance_id for node in env.world.nodes.values()}
    # The termination event may arrive after the new instance has registered. In that case, the old
    # instance stays listed until the next registration.
    assert ec2_states.get(old, "terminated") == "terminated"
