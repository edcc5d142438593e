"""Tests that a report or an item with another schema version is refused and changes nothing."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from eip_agent.aws.arbiter_client import _parse_state
from eip_agent.aws.http import AwsError
from eip_arbiter.api.handler import ACTIONS
from eip_arbiter.api.requests import RefusedError
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.dashboard.pages import Dashboard
from eip_contract.report import REPORT_VERSION, SchemaVersionError
from eip_contract.state_item import TABLE_VERSION, to_attribute

from tests.support.arbiter.function_url import call_url
from tests.support.arbiter.instance_states import change_instance_state
from tests.support.cluster_driver import Cluster
from tests.support.invocations import messages
from tests.support.lambda_context import FakeLambdaContext
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import LocalReconciler, SingleClusterEc2
from tests.support.stack_fixtures import NewCluster

REQUESTS = Path(__file__).parents[2] / "events/invoke"
VERSIONS = ("older", "newer", "missing", "text", "boolean")


def build_case(case, required):
    """Return the value in a report, the attribute in an item, and the phrase in the error."""
    value, attribute, found = {
        "older": (required - 1, {"N": str(required - 1)}, f"schema version {required - 1}"),
        "newer": (required + 1, {"N": str(required + 1)}, f"schema version {required + 1}"),
        "missing": (None, None, "no schema version"),
        "text": (str(required), {"S": str(required)}, f"schema version '{required}'"),
        "boolean": (True, {"BOOL": True}, "schema version true"),
    }[case]
    return value, attribute, f"has {found}, but version {required} is required; upgrade"


def store_version(cluster: Cluster, case: str, **attributes: Any) -> str:
    """Give the cluster's state item another version, and return the expected error."""
    _, attribute, error = build_case(case, TABLE_VERSION)
    item = {**cluster.item(), "schema_version": attribute, **attributes}
    item = {name: value for name, value in item.items() if value}
    cluster.local.dynamodb.put_item(TableName=cluster.table_name, Item=item)
    return f"stored state {error}"


@contextmanager
def expect_no_change(cluster: Cluster) -> Iterator[None]:
    """Assert that the block neither changes the table nor calls EC2."""
    before, since = cluster.table(), cluster.aws.journal.now()
    yield
    assert [call for call in cluster.aws.journal.calls(since=since) if call.service == "ec2"] == []
    assert cluster.table() == before


def assert_rejected_by_both_transports(
    cluster: Cluster, detail: dict[str, Any], error: str
) -> None:
    with expect_no_change(cluster):
        invocation = cluster.send(cluster.stands_by("n2"), Detail=json.dumps(detail))
        assert invocation.error is None
        assert error in messages(invocation)
        with pytest.raises(AwsError, match=error):
            call_url(cluster, detail, "n2")


@pytest.mark.parametrize("case", VERSIONS)
def test_report_with_another_version_is_rejected(cluster: Cluster, case: str) -> None:
    value, _, error = build_case(case, REPORT_VERSION)
    detail = cluster.claims("n2").to_detail() | {"schema_version": value}
    detail = {name: value for name, value in detail.items() if value is not None}
    assert_rejected_by_both_transports(cluster, detail, f"the report {error}")


@pytest.mark.slow_after_first
@pytest.mark.parametrize("is_registered", [True, False])
@pytest.mark.parametrize("case", VERSIONS)
def test_report_is_rejected_if_the_item_has_another_version(
    cluster: Cluster, local: LocalArbiter, case: str, is_registered: bool
) -> None:
    local.deliver(cluster.stands_by("n2" if is_registered else "n1"))
    error = store_version(cluster, case)
    assert_rejected_by_both_transports(cluster, cluster.claims("n2").to_detail(), error)


@pytest.mark.slow
def test_instance_event_is_rejected_if_the_item_has_another_version(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    cluster.send(cluster.keeps_claiming("n2"))
    error = store_version(cluster, "older")
    with expect_no_change(cluster):
        (invocation,) = change_instance_state(cluster, "n1", "stopping")
    assert invocation.error is None
    assert error in messages(invocation)


def test_every_api_action_is_refused_if_the_item_has_another_version(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    error = store_version(cluster, "missing")
    for action in ACTIONS.keys() - {"list"}:
        request = json.loads((REQUESTS / f"{action}.json").read_text()) | {"cluster": cluster.id}
        with expect_no_change(cluster), pytest.raises(RefusedError, match=error):
            local.call_api(request)


def test_list_and_dashboard_show_the_error_next_to_the_other_clusters(
    new_cluster: NewCluster, local: LocalArbiter, dashboard: Dashboard
) -> None:
    refused, healthy = new_cluster(), new_cluster()
    for cluster in (refused, healthy):
        local.settle_on_n1(cluster)
    # Another version might also use attribute types that this version cannot decode.
    error = store_version(refused, "newer", added={"SS": ["a"]})
    DynamoDbFleetStore(local.dynamodb, refused.table_name).save_cluster_ids(
        frozenset({refused.id, healthy.id})
    )
    first, second = local.call_api({"action": "list"})["clusters"]
    assert (first["cluster"], first["state"], second["state"]) == (refused.id, "at_risk", "ok")
    assert error in first["problems"][0]["details"]
    assert error in dashboard.render({"cluster": refused.id}, "arn")
    overview = dashboard.render({"cluster": ""}, "arn")
    assert f"{refused.id} is at risk: its state cannot be read" in overview
    assert healthy.id in overview


@pytest.mark.slow
def test_reconciler_skips_an_item_with_another_version_and_checks_the_other_clusters(
    local_reconciler: LocalReconciler, new_cluster: NewCluster, local: LocalArbiter
) -> None:
    refused = new_cluster()
    local.settle_on_n1(refused)
    local.deliver(refused.report("n1"))
    # The invocation crashes after it has committed the grant, so the reconciler would move the IP.
    claim = refused.claims("n2", lost=(), next_report_within_ms=60_000)
    local.run_and_crash(2, lambda: local.deliver(claim))
    error = store_version(refused, "missing")
    gauges: dict[str, float] = {}
    store = DynamoDbFleetStore(local.dynamodb, refused.table_name)
    store.save_cluster_ids(frozenset({refused.id, local_reconciler.cluster.id}))
    ec2 = SingleClusterEc2(local.ec2, refused.id)
    reconciler = replace(
        local_reconciler.reconciler, ec2=ec2, fleet_store=store, gauges=gauges.update
    )
    before = [item for item in refused.table().values() if refused.owns(item)]
    local.wait(60)

    with pytest.raises(SchemaVersionError, match=error):
        reconciler({}, FakeLambdaContext(60_000))

    assert [item for item in refused.table().values() if refused.owns(item)] == before
    assert refused.world.holder() == "n1"
    assert gauges["Unchecked"] == 1
    assert store.read_last_check(local_reconciler.cluster.id).assignments

    item = {**refused.item(), "schema_version": to_attribute(TABLE_VERSION)}
    local.dynamodb.put_item(TableName=refused.table_name, Item=item)
    reconciler({}, FakeLambdaContext(60_000))
    assert refused.world.holder() == "n2", "only the version prevented the move"


@pytest.mark.parametrize("attribute", [{"N": "4.5"}, {"SS": ["4"]}, {"NULL": True}, {"L": []}])
def test_agent_names_the_required_version_for_any_attribute_type(attribute: Any) -> None:
    with pytest.raises(AwsError, match=f"but version {TABLE_VERSION} is required"):
        _parse_state("web", {"Item": {"schema_version": attribute}})
