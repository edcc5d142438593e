"""The samples of all verbs; what an order refuses, its request id, `cancel`, and `move-ip`."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from eip_arbiter.api.requests import RefusedError
from eip_arbiter.decision.transition import MAX_ENDED_REQUESTS
from eip_contract.report import ResourceState
from integration.conftest import NewCluster
from support.cluster_driver import Cluster
from support.invocations import lines, refused
from support.local_arbiter import Local

from lab.embedded.cloud import EmbeddedAws

ROOT = Path(__file__).parents[3]

SAMPLES = sorted((ROOT / "events" / "invoke").glob("*.json"))
VERBS = (
    "cancel, doctor, failover, history, leave, list, move-ip, pause, "
    "plan, remove-node, resume, silence, status, switchover"
)


@pytest.mark.long
@pytest.mark.parametrize("path", SAMPLES, ids=lambda path: path.stem)
def test_every_sample_payload_works(cluster: Cluster, path: Path) -> None:
    cluster.settle_on_n1()
    payload = json.loads(path.read_text())
    if "cluster" in payload:
        payload["cluster"] = cluster.id
    if payload["action"] == "cancel":
        cluster.operate("failover", target="n2", request_id=payload["request"])
    if payload["action"] == "silence":
        cluster.say(cluster.stands_by("n1"))
        payload["problem"] = payload["problem"].replace("web", cluster.id)
    if payload.get("target", "").startswith("i-"):
        payload["target"] = cluster.instance("n2")
    if payload["action"] == "move-ip":
        cluster.say(cluster.stands_by("n1"))
    if payload["action"] in ("failover", "switchover"):
        payload["wait_seconds"] = 0
    invocation = cluster.aws.invoke("Api", payload)
    answer = invocation.result
    if payload["action"] == "leave":  # understood, but these nodes need the arbiter
        assert "sudo eip-agent setup --leave" in answer["message"]
    else:
        assert answer["outcome"] != "refused", answer
    assert answer["message"]
    if "wait_seconds" in payload and not payload.get("dry_run"):
        # No sample names its order: used a second time, it would do nothing.
        assert (answer["outcome"], answer["request"]) == ("accepted", invocation.request_id)
        assert cluster.world.holder() == "n1", "Pacemaker comes first"


def test_there_is_a_sample_of_every_verb() -> None:
    assert {json.loads(path.read_text())["action"] for path in SAMPLES} == set(VERBS.split(", "))


@pytest.mark.parametrize(
    ("request_of", "why"),
    [
        ({"target": "n1"}, "n1 already has {ip}"),
        ({"target": "n2", "active_node": "n2"}, "n1 has {ip} (eip), not n2"),
        ({"target": "n9"}, "{cluster} has no node 'n9'"),
        ({"target": "n2", "resource": "vip"}, "{cluster} has no address for 'vip'; it has eip"),
        (
            {"target": "n2", "cluster": "nowhere"},
            "unknown cluster 'nowhere': none of its nodes has reported",
        ),
    ],
)
def test_refuses_what_there_is_not(
    aws: EmbeddedAws, cluster: Cluster, request_of: dict[str, str], why: str
) -> None:
    cluster.settle_on_n1()
    before, since = cluster.item(), aws.journal.now()
    request = {"action": "failover", "cluster": cluster.id} | request_of
    invocation = cluster.aws.invoke("Api", request)
    expected = why.format(ip=cluster.public_ip, cluster=cluster.id)
    assert refused(invocation.result) == expected
    assert [(line["message"], line["error"]) for line in lines(invocation, "WARNING")] == [
        ("Request refused", expected)
    ]
    assert cluster.item() == before
    assert cluster.moves(since) == []


@pytest.fixture
def web(cluster: Cluster, local: Local) -> Cluster:
    local.settle_on_n1(cluster)
    return cluster


@pytest.fixture
def group(new_cluster: NewCluster, local: Local) -> Cluster:
    """n1 serves with two addresses of one group."""
    cluster = new_cluster(resources=("eip", "vip"))
    for node, state in (("n1", "started"), ("n2", "stopped")):
        local.hear(cluster.report(node, resources=grouped(state, state)))
    return cluster


def grouped(eip: str, vip: str) -> dict[str, ResourceState]:
    return {"eip": ResourceState(eip, 0, group="g"), "vip": ResourceState(vip, 0, group="g")}


def test_the_address_follows_when_pacemaker_has_moved_the_resource(
    web: Cluster, local: Local
) -> None:
    local.switch_over(web)
    assert (web.world.holder(), web.address.rule, web.address.term) == ("n2", "R020", 2)
    assert web.address.request is None


@pytest.mark.parametrize("dry_run", [False, True])
def test_force_overcomes_standby_and_no_more(web: Cluster, local: Local, dry_run: bool) -> None:
    online = web.stands_by("n2").pacemaker
    local.hear(web.stands_by("n2", pacemaker=replace(online, state="maintenance")))
    with pytest.raises(RefusedError, match="n2 is in maintenance mode, so it cannot take over"):
        local.order(web, force=True, dry_run=dry_run)
    local.hear(web.stands_by("n2", pacemaker=replace(online, state="standby")))
    with pytest.raises(RefusedError, match="n2 is in standby mode; `force`"):
        local.order(web, dry_run=dry_run)
    local.order(web, force=True, dry_run=dry_run)
    assert (web.address.request is None) == dry_run


def test_refuses_a_target_that_was_lost_and_has_not_answered_since(
    web: Cluster, local: Local
) -> None:
    local.hear(web.runs("n1", lost=("n2",)), after_seconds=5)
    with pytest.raises(RefusedError, match="n2 has not reported since n1 lost contact with it"):
        local.order(web, force=True)


@pytest.mark.parametrize("verb", ["failover", "move-ip"])
def test_nothing_changes_by_a_dry_run_or_without_ec2s_yes(web: Cluster, verb: str) -> None:
    web.say(web.stands_by("n1"))
    web.say(web.stands_by("n2"))
    before = web.table()
    assert web.operate(verb, target="n2", dry_run=True)["outcome"] == "would-move"
    web.aws.faults.set(
        "error", operation="AssociateAddress", code="UnauthorizedOperation", status=403
    )
    assert "to n2: UnauthorizedOperation" in refused(web.operate(verb, target="n2", force=True))
    assert (web.table(), web.world.holder()) == (before, "n1")


class TestRequestIds:
    def test_the_last_ones_are_not_carried_out_again(self, web: Cluster, local: Local) -> None:
        given = [(f"n{2 - n % 2}", f"ops-{n}") for n in range(MAX_ENDED_REQUESTS + 1)]
        for target, request_id in given:
            local.switch_over(web, target, request_id=request_id)
        before = web.item()
        for target, request_id in given[1:]:
            local.order(web, target, request_id=request_id)
        assert web.item() == before
        local.order(web, request_id="ops-0")
        assert web.address.request is not None, "an older id is a new order's"

    @pytest.mark.parametrize("first", [Local.order, Local.switch_over], ids=["stands", "ended"])
    def test_one_repeats_only_the_same_order(self, web: Cluster, local: Local, first: Any) -> None:
        first(local, web)
        before = web.item()
        local.order(web, action="switchover", active_node="n1")
        assert local.order(web, dry_run=True)["outcome"] == "would-not-move"
        for target, force in (("n1", False), ("n2", True)):
            with pytest.raises(RefusedError, match="ops-1 was already used for"):
                local.order(web, target, force=force)
        assert web.item() == before


def test_cancel_ends_only_the_order_that_is_meant(web: Cluster, local: Local) -> None:
    local.order(web)
    assert "is ops-1, not ops-2" in refused(web.operate("cancel", request="ops-2"))
    assert web.operate("cancel", request="ops-1")["outcome"] == "canceled"
    local.order(web)
    assert "no failover request is pending" in refused(web.operate("cancel")), (
        "its id does not give it again"
    )
    local.order(web, request_id="ops-2")
    assert web.address.request is not None


class TestAGroup:
    def standing(self, group: Cluster) -> list[str]:
        return [a.request.id for a in group.snapshot.addresses.values() if a.request]

    def test_has_one_order_whichever_address_is_named(self, group: Cluster, local: Local) -> None:
        local.order(group, resource="eip")
        local.order(group, resource="vip", request_id="ops-2")
        local.order(group, resource="vip")
        assert self.standing(group) == ["ops-2"]
        assert group.operate("cancel", resource="vip")["request"] == "ops-2"
        assert self.standing(group) == []

    @pytest.mark.parametrize("resource", ["eip", "vip"])
    def test_is_served_once_all_of_it_is(self, group: Cluster, local: Local, resource: str) -> None:
        local.order(group, resource=resource)
        for states in (("starting", "stopped"), ("started", "starting"), ("started", "started")):
            assert self.standing(group) == ["ops-1"]
            local.hear(group.report("n2", resources=grouped(*states)))
        assert self.standing(group) == []
        assert {a.holder for a in group.snapshot.addresses.values()} == {group.instance("n2")}

    def test_is_moved_by_hand_as_one(self, group: Cluster, local: Local) -> None:
        local.hear(group.report("n1", resources=grouped("stopped", "stopped")))
        assert move(group, local)["message"].count("is on n2") == 2


def move(cluster: Cluster, local: Local, **more: Any) -> dict[str, Any]:
    return local.operate({"action": "move-ip", "cluster": cluster.id, "target": "n2", **more})


class TestMove:
    def test_is_one_line_of_history_and_pins_nothing(self, web: Cluster, local: Local) -> None:
        local.wait(60)  # no node needs to speak
        assert (move(web, local, by="alice")["outcome"], web.world.holder()) == ("moved", "n2")
        _, line = (line["message"]["S"] for line in web.history())
        assert (
            line
            == f"move-ip: n2 gets {web.public_ip} (eip) under term 2: moved manually (by alice)"
        )
        local.hear(web.stands_by("n2"))
        assert web.world.holder() == "n2"
        local.hear(web.claims("n1", lost=()))
        assert web.world.holder() == "n1"

    def test_is_refused_against_a_claim_an_order_or_a_move(
        self, web: Cluster, local: Local
    ) -> None:
        with pytest.raises(RefusedError, match="n1 runs the service and would take"):
            move(web, local, force=True)
        local.hear(web.stands_by("n1"))
        local.crashes(3, lambda: move(web, local))
        with pytest.raises(RefusedError, match="is being moved"):
            move(web, local, force=True)
        local.order(web)
        with pytest.raises(RefusedError, match="failover request ops-1 is pending"):
            move(web, local, force=True)
