"""Tests for the `remove-node` action and for node names that several instances report."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.api.requests import RefusedError
from eip_contract.report import NodeReport, ReportRejected

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.stack_fixtures import needs_dynamodb

pytestmark = pytest.mark.usefixtures("each_store")

MAX_SAFE_INTEGER = 2**53 - 1


def remove_node(local: LocalArbiter, cluster: Cluster, node: str, **fields: Any) -> dict[str, Any]:
    return local.call_api({"action": "remove-node", "cluster": cluster.id, "node": node, **fields})


def as_n2(report: NodeReport) -> NodeReport:
    return replace(report, node_name="n2")


class TestRemoveNode:
    @pytest.mark.parametrize("by_name", [True, False], ids=["name", "instance id"])
    def test_node_whose_reports_were_rejected_registers_again_after_removal(
        self, cluster: Cluster, local: LocalArbiter, by_name: bool
    ) -> None:
        local.settle_on_n1(cluster)
        local.arbiter.store.record_report(
            replace(cluster.stands_by("n2"), incarnation=MAX_SAFE_INTEGER, seq=MAX_SAFE_INTEGER),
            local.now_ms,
        )
        with pytest.raises(ReportRejected, match="is not newer"):
            local.deliver(cluster.stands_by("n2", incarnation=2))
        node = "n2" if by_name else cluster.instance("n2")
        response = remove_node(local, cluster, node, by="alice", reason="its clock was ahead")
        assert response["outcome"] == "removed"
        assert cluster.instance("n2") in response["message"]
        assert cluster.instance("n2") not in cluster.snapshot.nodes
        (entry,) = cluster.history("update")
        assert entry["rule"]["S"] == "remove-node"
        assert entry["message"]["S"] == (f"{response['message']} (by alice: “its clock was ahead”)")
        local.deliver(cluster.stands_by("n2", incarnation=2))
        report = cluster.snapshot.nodes[cluster.instance("n2")].report
        assert report is not None
        assert report.incarnation == 2

    @pytest.mark.slow
    def test_doctor_is_ok_after_a_departed_node_is_removed(
        self, cluster: Cluster, local: LocalArbiter, new_cluster: Any
    ) -> None:
        three_nodes = new_cluster(nodes=3)
        local.settle_on_n1(three_nodes)
        local.wait(3_600)
        for report in (three_nodes.runs("n1"), three_nodes.stands_by("n2")):
            local.deliver(report)
        assert "n3 stopped reporting" in local.query("doctor", three_nodes)["message"]
        remove_node(local, three_nodes, "n3")
        assert local.query("doctor", three_nodes)["outcome"] == "ok"
        assert cluster.id != three_nodes.id

    @needs_dynamodb
    def test_removal_of_the_active_node_a_failover_target_or_an_unknown_node_is_refused(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.settle_on_n1(cluster)
        with pytest.raises(RefusedError, match=r"n1 has .* \(eip\): use `switchover` or"):
            remove_node(local, cluster, "n1")
        request = {
            "action": "switchover",
            "cluster": cluster.id,
            "active_node": "n1",
            "target": "n2",
        }
        local.call_api({**request, "request_id": "ops-1"})
        before = cluster.table()
        with pytest.raises(RefusedError, match=r"request ops-1 is moving .* to n2"):
            remove_node(local, cluster, "n2")
        with pytest.raises(RefusedError, match="has no node 'n9'"):
            remove_node(local, cluster, "n9")
        assert cluster.table() == before


class TestDuplicateNodeName:
    @pytest.fixture
    def cluster(self, new_cluster: Any, local: LocalArbiter) -> Any:
        """Return a three-node cluster in which n3 also reports the node name n2."""
        created = new_cluster(nodes=3)
        local.settle_on_n1(created)
        local.deliver(as_n2(created.stands_by("n3")))
        return created

    @pytest.mark.slow
    @needs_dynamodb
    @pytest.mark.parametrize(
        "request_",
        [
            {"action": "failover", "target": "n2"},
            {"action": "remove-node", "node": "n2"},
        ],
        ids=["failover", "remove-node"],
    )
    def test_action_on_the_name_is_refused_with_both_instance_ids(
        self, cluster: Cluster, local: LocalArbiter, request_: dict[str, str]
    ) -> None:
        before = cluster.table()
        ids = " and ".join(sorted((cluster.instance("n2"), cluster.instance("n3"))))
        with pytest.raises(RefusedError, match=f"{ids} report the same node name n2"):
            local.call_api({"cluster": cluster.id, **request_})
        assert cluster.table() == before

    def test_plan_for_the_name_is_refused(self, cluster: Cluster, local: LocalArbiter) -> None:
        with pytest.raises(RefusedError, match="report the same node name"):
            local.query("failover", cluster, target="n2")

    def test_failover_by_instance_id_succeeds(self, cluster: Cluster, local: LocalArbiter) -> None:
        local.request_failover(cluster, cluster.instance("n2"))
        local.deliver(cluster.claims("n2", lost=()))
        assert cluster.world.holder() == "n2"

    def test_doctor_shows_the_duplicate_only_while_both_instances_report(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        ids = " and ".join(sorted((cluster.instance("n2"), cluster.instance("n3"))))
        expected = f"{ids} both report as n2"
        local.deliver(cluster.stands_by("n2"))
        assert expected in local.query("doctor", cluster)["message"]
        local.wait(60)
        local.deliver(cluster.runs("n1"))
        local.deliver(cluster.stands_by("n2"))
        assert expected not in local.query("doctor", cluster)["message"]

    def test_history_evidence_includes_every_instance(
        self, cluster: Cluster, local: LocalArbiter
    ) -> None:
        local.request_failover(cluster, cluster.instance("n2"))
        evidence = cluster.history("update")[-1]["evidence"]["M"]
        for node, name in {"n1": "n1", "n2": "n2", "n3": "n2"}.items():
            assert evidence[cluster.instance(node)]["M"]["node_name"]["S"] == name
