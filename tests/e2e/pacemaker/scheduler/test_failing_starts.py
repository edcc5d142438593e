"""Tests the forecast while Pacemaker keeps retrying a failed start or promotion."""

from __future__ import annotations

import pytest
from eip_agent.node_state import Placement
from eip_contract.report import ReasonCode

from tests.support.agent.cibs import cib, clone, group, op_history, primitive
from tests.support.agent.offline_cluster import EIP, EIP_WITH_DB, OfflineCluster

REPEATED_FAILURES = dict.fromkeys(
    ("n1", "n2"), "fail-count-db#start_0=57 last-failure-db#start_0=1700000000"
)


@pytest.mark.parametrize("resources", ["group", "colocation"])
def test_placement_is_unknown_while_failed_start_is_retried(
    cluster: OfflineCluster, resources: str
) -> None:
    is_group = resources == "group"
    text = cib(
        group(primitive("db"), EIP) if is_group else primitive("db") + EIP,
        options="start-failure-is-fatal=false",
        constraints="" if is_group else EIP_WITH_DB,
        nodes={"n1": op_history("db", rc=1), "n2": op_history("db", rc=1)},
        transient=REPEATED_FAILURES,
    )
    for node in ("n1", "n2"):
        placement = cluster.predict(text, node)
        reason = f"a start or promotion of db failed on {node} (fail count 57) and is being retried"
        assert placement == Placement(None, None, reason, ReasonCode.START_RETRYING)


def test_placement_is_unknown_while_failed_promotion_is_retried(cluster: OfflineCluster) -> None:
    text = cib(
        clone(primitive("db", kind="Stateful"), "promotable=true"),
        nodes={
            "n1": op_history("db", task="promote", kind="Stateful"),
            "n2": op_history("db", kind="Stateful").replace(
                "<lrm_rsc_op id='db_last_0'",
                "<lrm_rsc_op id='db_last_failure_0' operation_key='db_promote_0' "
                "operation='promote' transition-key='1:1:0:6d9b1c1e-0000-4000-8000-000000000000' "
                "transition-magic='0:1;1:1:0:6d9b1c1e-0000-4000-8000-000000000000' call-id='4' "
                "rc-code='1' op-status='0' interval='0'/><lrm_rsc_op id='db_last_0'",
            ),
        },
        transient={"n1": "master-db=10", "n2": "master-db=5 fail-count-db#promote_0=7"},
    )
    reason = "a start or promotion of db failed on n2 (fail count 7) and is being retried"
    assert cluster.predict(text, resource="db", holder="n1") == Placement(
        None, None, reason, ReasonCode.START_RETRYING
    )


def test_placement_is_unknown_if_failed_start_has_expired(cluster: OfflineCluster) -> None:
    failed = dict.fromkeys(
        ("n1", "n2"), "fail-count-db#start_0=INFINITY last-failure-db#start_0=1700000000"
    )
    text = cib(
        group(primitive("db", "failure-timeout=60s"), EIP),
        nodes={"n1": op_history("db", rc=1), "n2": op_history("db", rc=1)},
        transient=failed,
    )
    reason = "a start or promotion of db failed on n2 (fail count 1000000) and is being retried"
    assert cluster.predict(text) == Placement(None, None, reason, ReasonCode.START_RETRYING)


def test_reason_names_the_required_resource_if_several_failed(cluster: OfflineCluster) -> None:
    histories = {n: op_history("app", rc=1) + op_history("db", rc=1) for n in ("n1", "n2")}
    fail_counts = {
        n: f"{db_failures} fail-count-app#start_0=3" for n, db_failures in REPEATED_FAILURES.items()
    }
    text = cib(
        EIP + primitive("app") + primitive("db"),
        options="start-failure-is-fatal=false",
        constraints=EIP_WITH_DB,
        nodes=histories,
        transient=fail_counts,
    )
    assert "a start or promotion of db failed on n2 (fail count 57)" in cluster.predict(text).reason


def test_failed_start_of_unrelated_resource_is_ignored(cluster: OfflineCluster) -> None:
    failed = {"n1": op_history("eip"), "n2": op_history("db", rc=1)}
    options = "start-failure-is-fatal=false"
    text = cib(EIP + primitive("db"), options=options, nodes=failed, transient=REPEATED_FAILURES)
    assert cluster.predict(text) == Placement(could_run=True, next_node="n2")
