"""The operator's verb `remove-node`, and names that more than one node says."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.api.requests import RefusedError
from eip_contract.report import NodeReport, ReportRejected
from support.cluster_driver import Cluster
from support.local_arbiter import Local

pytestmark = pytest.mark.long

MOST = 2**53 - 1


def forget(local: Local, cluster: Cluster, node: str, **more: Any) -> dict[str, Any]:
    return local.operate({"action": "remove-node", "cluster": cluster.id, "node": node, **more})


def as_n2(report: NodeReport) -> NodeReport:
    return replace(report, node_name="n2")


class TestForget:
    @pytest.mark.parametrize("by_name", [True, False], ids=["name", "instance id"])
    def test_a_muted_node_registers_anew_and_is_heard(
        self, cluster: Cluster, local: Local, by_name: bool
    ) -> None:
        local.settle_on_n1(cluster)
        local.arbiter.store.record_report(
            replace(cluster.stands_by("n2"), incarnation=MOST, seq=MOST), local.now_ms
        )
        with pytest.raises(ReportRejected, match="is not newer"):
            local.hear(cluster.stands_by("n2", incarnation=2))
        node = "n2" if by_name else cluster.instance("n2")
        answer = forget(local, cluster, node, by="alice", reason="its clock was ahead")
        assert answer["outcome"] == "removed"
        assert cluster.instance("n2") in answer["message"]
        assert cluster.instance("n2") not in cluster.snapshot.nodes
        (line,) = cluster.history("update")
        assert line["message"]["S"] == (
            f"remove-node: {answer['message']} (by alice: “its clock was ahead”)"
        )
        local.hear(cluster.stands_by("n2", incarnation=2))
        report = cluster.snapshot.nodes[cluster.instance("n2")].report
        assert report is not None
        assert report.incarnation == 2

    def test_a_node_that_left_keeps_doctor_ill_no_longer(
        self, cluster: Cluster, local: Local, new_cluster: Any
    ) -> None:
        three = new_cluster(nodes=3)
        local.settle_on_n1(three)
        local.wait(3_600)
        for report in (three.runs("n1"), three.stands_by("n2")):
            local.hear(report)
        assert "n3 stopped reporting" in local.query("doctor", three)["message"]
        forget(local, three, "n3")
        assert local.query("doctor", three)["outcome"] == "ok"
        assert cluster.id != three.id

    def test_who_holds_an_address_or_is_to_get_one_is_not_forgotten(
        self, cluster: Cluster, local: Local
    ) -> None:
        local.settle_on_n1(cluster)
        with pytest.raises(RefusedError, match=r"n1 has .* \(eip\): use `failover` or `move-ip`"):
            forget(local, cluster, "n1")
        order = {"action": "switchover", "cluster": cluster.id, "active_node": "n1", "target": "n2"}
        local.operate({**order, "request_id": "ops-1"})
        before = cluster.table()
        with pytest.raises(RefusedError, match=r"failover request ops-1 is moving .* to n2"):
            forget(local, cluster, "n2")
        with pytest.raises(RefusedError, match="has no node 'n9'"):
            forget(local, cluster, "n9")
        assert cluster.table() == before


class TestANameThatTwoNodesSay:
    @pytest.fixture
    def cluster(self, new_cluster: Any, local: Local) -> Any:
        """n3 says that it is n2."""
        made = new_cluster(nodes=3)
        local.settle_on_n1(made)
        local.hear(as_n2(made.stands_by("n3")))
        return made

    @pytest.mark.parametrize(
        "request_",
        [
            {"action": "failover", "target": "n2"},
            {"action": "move-ip", "target": "n2"},
            {"action": "remove-node", "node": "n2"},
        ],
        ids=["failover", "move-ip", "remove-node"],
    )
    def test_is_refused_with_the_instances(
        self, cluster: Cluster, local: Local, request_: dict[str, str]
    ) -> None:
        before = cluster.table()
        ids = " and ".join(sorted((cluster.instance("n2"), cluster.instance("n3"))))
        with pytest.raises(RefusedError, match=f"{ids} report the same node name n2"):
            local.operate({"cluster": cluster.id, **request_})
        assert cluster.table() == before

    def test_is_refused_by_plan(self, cluster: Cluster, local: Local) -> None:
        with pytest.raises(RefusedError, match="report the same node name"):
            local.query("plan", cluster, node="n2")

    def test_does_not_keep_an_instance_from_being_named(
        self, cluster: Cluster, local: Local
    ) -> None:
        local.order(cluster, cluster.instance("n2"))
        local.hear(cluster.claims("n2", lost=()))
        assert cluster.world.holder() == "n2"

    def test_is_told_by_doctor_while_both_live(self, cluster: Cluster, local: Local) -> None:
        ids = " and ".join(sorted((cluster.instance("n2"), cluster.instance("n3"))))
        said = f"{ids} both report as n2"
        local.hear(cluster.stands_by("n2"))
        assert said in local.query("doctor", cluster)["message"]
        local.wait(60)
        local.hear(cluster.runs("n1"))
        local.hear(cluster.stands_by("n2"))
        assert said not in local.query("doctor", cluster)["message"]

    def test_costs_the_evidence_no_record(self, cluster: Cluster, local: Local) -> None:
        local.operate({"action": "pause", "cluster": cluster.id, "minutes": 1})
        evidence = cluster.history("update")[-1]["evidence"]["S"]
        for node in cluster.world.nodes.values():
            assert f'"{node.instance_id}":{{"node":"n' in evidence
