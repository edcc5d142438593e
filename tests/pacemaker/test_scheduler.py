"""Tests the question "would the service run on n2?" with Pacemaker's real scheduler."""

from __future__ import annotations

import pytest
from eip_agent.cluster import BeginMove, ClusterError, SetPreference
from eip_agent.pacemaker import manager, scheduler

from tests.pacemaker.clusters import (
    APP,
    APP_WITH_EIP,
    BUNDLE,
    DISABLED_FS,
    EIP,
    EIP_WITH_APP,
    EIP_WITH_DB,
    PRIMARY,
    PROMOTED,
    REPLICA,
    build,
    database,
    started,
)
from tests.support.agent.cibs import add_pending, colocate, group, locate, op_history, primitive
from tests.support.agent.offline_cluster import OfflineCluster

BOTH = started("eip", "app")
STARTING = add_pending(op_history("eip", task="stop"), "eip", "start")
AFTER_PROMOTION = (
    "<rsc_order id='o' first='c' first-action='promote' then='eip' then-action='start'/>"
)
FAILED_MONITORS = "fail-count-eip#monitor_10000=2 last-failure-eip#monitor_10000=1700000000"


def build_database(score: str, *constraints: str, meta: str = "") -> str:
    """Return a CIB with `eip` and the primary on n1, and a replica with a promotion score on n2."""
    scores = {"n1": "master-db=10", "n2": score and f"master-db={score}"}
    resources, n1 = EIP + database(meta), started("eip") + PRIMARY
    return build(resources, *(constraints or [EIP_WITH_DB]), n1=n1, n2=REPLICA, transient=scores)


YES = {
    "primitive": build(EIP),
    "infinite stickiness": build(primitive("eip", "resource-stickiness=INFINITY")),
    "manual move": build(EIP, locate("eip", "n1", "INFINITY", "cli-prefer-eip")),
    "group with a disabled member": build(group(EIP, APP, DISABLED_FS), n1=BOTH),
    "IP with service": build(EIP + APP, EIP_WITH_APP, n1=BOTH),
    "service with IP": build(EIP + APP, APP_WITH_EIP, n1=BOTH),
    "optional part is banned": build(
        EIP + APP, colocate("app", "eip", score="50"), locate("app", "n2"), n1=BOTH
    ),
    "failures below the threshold": build(
        primitive("eip", "migration-threshold=3"), transient={"n2": FAILED_MONITORS}
    ),
    "expired failures": build(
        primitive("eip", "migration-threshold=1 failure-timeout=60s"),
        transient={"n2": FAILED_MONITORS},
    ),
    "pending start on the peer": build(EIP, n1=STARTING),
    "pending stop on the peer": build(EIP, n1=add_pending(started("eip"), "eip", "stop")),
    "pending start here": build(EIP, n1="", n2=STARTING),
    "replica": build_database("5"),
    "IP starts after the promotion": build_database(
        "5", colocate("eip", "c", PROMOTED), AFTER_PROMOTION
    ),
    "old schema": build_database("5").replace("-3.7", "-3.2").replace("Promoted", "Master"),
    "schema of Pacemaker 1.1": build_database("5")
    .replace("-3.7", "-2.10")
    .replace("Promoted", "Master")
    .replace("clone", "master"),
}
NO = {
    "ban": build(EIP, locate("eip", "n2")),
    "opt-in cluster": build(EIP, locate("eip", "n1", "9"), options="symmetric-cluster=false"),
    "standby mode": build(EIP, attributes={"n2": "standby=on"}),
    "node in maintenance": build(EIP, attributes={"n2": "maintenance=true"}),
    "maintenance mode": build(EIP, options="maintenance-mode=true"),
    "disabled": build(primitive("eip", "target-role=Stopped"), n1=""),
    "no quorum": build(EIP).replace("have-quorum='1'", "have-quorum='0'"),
    "red health": build(
        EIP, options="node-health-strategy=migrate-on-red", attributes={"n2": "#health-disk=red"}
    ),
    "too many failures": build(
        primitive("eip", "migration-threshold=2"), transient={"n2": FAILED_MONITORS}
    ),
    "failed start of a later member": build(
        group(EIP, APP),
        n1=BOTH,
        n2=op_history("app", rc=1),
        transient={"n2": "fail-count-app#start_0=INFINITY"},
    ),
    "failed stop on the peer": build(EIP, n1=op_history("eip", task="stop", rc=1)),
    "primary is banned": build(EIP + APP, EIP_WITH_APP, locate("app", "n2"), n1=BOTH),
    "dependent is banned": build(EIP + APP, APP_WITH_EIP, locate("app", "n2"), n1=BOTH),
    "dependent is unmanaged": build(
        EIP + primitive("app", "is-managed=false"), APP_WITH_EIP, n1=BOTH
    ),
    "database is unmanaged": build_database("5", meta="maintenance=true"),
    "replica without a score": build_database(""),
    "replica with a negative score": build_database("-INFINITY"),
}


@pytest.mark.parametrize("case", YES)
def test_service_could_run(cluster: OfflineCluster, case: str) -> None:
    cluster.load(YES[case])
    assert cluster.could_run()
    assert cluster.path.read_text() == YES[case]
    assert not list(cluster.scratch.iterdir()), "a CIB can contain passwords"


@pytest.mark.parametrize("case", NO)
def test_service_could_not_run(cluster: OfflineCluster, case: str) -> None:
    cluster.load(NO[case])
    assert not cluster.could_run()


def prefer_n1(name, score):
    return locate(name, "n1", score, "prefer")


STICKY_EIP = primitive("eip", "resource-stickiness=100")
LASTS = {
    "stickiness": (build(STICKY_EIP), True),
    "weaker preference": (build(STICKY_EIP, prefer_n1("eip", "50")), True),
    "stronger preference": (build(STICKY_EIP, prefer_n1("eip", "200")), False),
    "database": (build_database("5", meta="resource-stickiness=1"), True),
    "database with a stronger preference": (
        build_database("5", EIP_WITH_DB, prefer_n1("c", "500"), meta="resource-stickiness=1"),
        False,
    ),
}


@pytest.mark.parametrize("case", LASTS)
def test_move_lasts_unless_pacemaker_would_undo_it(cluster, case):
    cib, lasts = LASTS[case]
    cluster.load(cib)
    assert (
        scheduler.would_move_last(manager.read_view(), "eip", "n2", str(cluster.scratch)) is lasts
    )


def test_prediction_ignores_the_preference_and_a_move_to_another_node(
    cluster: OfflineCluster,
) -> None:
    cluster.load(build_database("5"))
    cluster.apply(SetPreference("eip", "n1"))
    assert cluster.could_run()
    cluster.apply(BeginMove("r1", "eip"))
    cluster.settle()
    assert cluster.could_run(node="n1")


def test_prediction_is_unknown_for_a_bundle_or_a_missing_resource(cluster: OfflineCluster) -> None:
    cluster.load(build(BUNDLE, n1=""))
    with pytest.raises(ClusterError, match="bundles are not supported"):
        cluster.could_run("box")
    with pytest.raises(ClusterError, match="no primitive, group or clone named eip"):
        cluster.could_run("eip")


def test_prediction_is_unknown_if_the_simulation_fails(cluster: OfflineCluster) -> None:
    cluster.load(build(EIP))
    cluster.commands.install("crm_simulate", "echo out of memory >&2; exit 1")
    with pytest.raises(ClusterError, match="crm_simulate: exit status 1: out of memory"):
        cluster.could_run()
    assert not list(cluster.scratch.iterdir())


THREE_NODES = {"n3": ""}
TAKEOVERS = {
    "primitive": (build(EIP), True),
    "replica": (build_database("5"), True),
    "ban": (build(EIP, locate("eip", "n2")), False),
    "dependent is banned": (NO["dependent is banned"], False),
    "replica without a score": (build_database(""), False),
    "preferred node": (build(EIP, locate("eip", "n2", "5"), nodes=THREE_NODES), True),
    "third node": (build(EIP, locate("eip", "n3", "5"), nodes=THREE_NODES), None),
    "service that has stopped": (build(EIP, n1=""), True),
}


@pytest.mark.parametrize("case", TAKEOVERS)
def test_takeover_after_a_failure_of_the_active_node(cluster: OfflineCluster, case: str) -> None:
    text, expected = TAKEOVERS[case]
    cluster.load(text)
    assert cluster.would_take_over() is expected


def test_each_service_is_predicted_for_the_failure_of_its_own_node(cluster: OfflineCluster) -> None:
    resources, ban = EIP + primitive("eip2"), locate("eip2", "n1")
    cluster.load(build(resources, ban, n2=started("eip2")))
    assert cluster.would_take_over("eip", "n2") is True
    assert cluster.would_take_over("eip2", "n1") is False


def test_assumed_score_replaces_the_real_score_but_not_a_ban(cluster: OfflineCluster) -> None:
    meta = "eip-agent-assume=master-db=1"
    cluster.load(build_database("-INFINITY", meta=meta))
    assert (cluster.would_take_over(), cluster.could_run()) == (True, True)
    assert cluster.read_service().decided_by_score == {"n1", "n2"}
    cluster.load(build_database("-INFINITY", EIP_WITH_DB, locate("c", "n2"), meta=meta))
    assert (cluster.would_take_over(), cluster.could_run()) == (False, False)
    assert cluster.read_service().decided_by_score == {"n1"}
