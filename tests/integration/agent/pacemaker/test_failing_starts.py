"""What failed and is tried again for ever is no node's chance."""

from __future__ import annotations

import pytest
from eip_agent.state import Placement
from eip_contract.report import ReasonCode
from support.agent.cibs import cib, clone, group, primitive, ran
from support.agent.offline_cluster import APP_WITH_DB, EIP, Files

pytestmark = pytest.mark.long

OFTEN = dict.fromkeys(("n1", "n2"), "fail-count-db#start_0=57 last-failure-db#start_0=1700000000")


@pytest.mark.parametrize("resources", ["group", "colocation"])
def test_a_start_that_fails_and_is_tried_again_for_ever_is_no_yes(
    files: Files, resources: str
) -> None:
    group_of_two = resources == "group"
    text = cib(
        group(primitive("db"), EIP) if group_of_two else primitive("db") + EIP,
        options="start-failure-is-fatal=false",
        constraints="" if group_of_two else APP_WITH_DB,
        nodes={"n1": ran("db", rc=1), "n2": ran("db", rc=1)},
        transient=OFTEN,
    )
    for node in ("n1", "n2"):
        found = files.ask(text, node)
        why = f"a start or promotion of db failed on {node} (fail count 57), and it is tried again"
        assert found == Placement(None, None, why, ReasonCode.START_RETRYING)


def test_a_promotion_that_fails_again_and_again_is_no_yes(files: Files) -> None:
    text = cib(
        clone(primitive("db", kind="Stateful"), "promotable=true"),
        nodes={
            "n1": ran("db", task="promote", kind="Stateful"),
            "n2": ran("db", kind="Stateful").replace(
                "<lrm_rsc_op id='db_last_0'",
                "<lrm_rsc_op id='db_last_failure_0' operation_key='db_promote_0' "
                "operation='promote' transition-key='1:1:0:6d9b1c1e-0000-4000-8000-000000000000' "
                "transition-magic='0:1;1:1:0:6d9b1c1e-0000-4000-8000-000000000000' call-id='4' "
                "rc-code='1' op-status='0' interval='0'/><lrm_rsc_op id='db_last_0'",
            ),
        },
        transient={"n1": "master-db=10", "n2": "master-db=5 fail-count-db#promote_0=7"},
    )
    why = "a start or promotion of db failed on n2 (fail count 7), and it is tried again"
    assert files.ask(text, resource="db", holder="n1") == Placement(
        None, None, why, ReasonCode.START_RETRYING
    )


def test_a_failed_start_that_expires_is_tried_again_for_ever_as_well(files: Files) -> None:
    failed = dict.fromkeys(
        ("n1", "n2"), "fail-count-db#start_0=INFINITY last-failure-db#start_0=1700000000"
    )
    text = cib(
        group(primitive("db", "failure-timeout=60s"), EIP),
        nodes={"n1": ran("db", rc=1), "n2": ran("db", rc=1)},
        transient=failed,
    )
    why = "a start or promotion of db failed on n2 (fail count 1000000), and it is tried again"
    assert files.ask(text) == Placement(None, None, why, ReasonCode.START_RETRYING)


def test_of_several_that_fail_the_one_is_named_that_it_needs(files: Files) -> None:
    both = {n: ran("app", rc=1) + ran("db", rc=1) for n in ("n1", "n2")}
    counted = {n: f"{often} fail-count-app#start_0=3" for n, often in OFTEN.items()}
    text = cib(
        EIP + primitive("app") + primitive("db"),
        options="start-failure-is-fatal=false",
        constraints=APP_WITH_DB,
        nodes=both,
        transient=counted,
    )
    assert "a start or promotion of db failed on n2 (fail count 57)" in files.ask(text).reason


def test_a_start_that_failed_of_what_it_does_not_need_is_no_reason(files: Files) -> None:
    failed = {"n1": ran("eip"), "n2": ran("db", rc=1)}
    options = "start-failure-is-fatal=false"
    text = cib(EIP + primitive("db"), options=options, nodes=failed, transient=OFTEN)
    assert files.ask(text) == Placement(could_run=True, next_node="n2")
