"""What addresses become by EC2's tags: one entry for each allocation, doubles refused."""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_arbiter.arbitration.discovery import SyncPlan, plan_sync
from eip_arbiter.decision.models import Address, ClusterState, Node
from eip_contract.report import ReportRejected
from support import builders

N1 = replace(builders.node(1, None), private_ips=("10.0.0.11", "10.0.0.12", "10.0.0.13"))


def entry(resource: str, allocation: int, index: int = 0, **more: object) -> Address:
    held = {"holder": N1.instance_id, "term": 10 + allocation, "rule": "R040"}
    address = tag(resource, allocation, index)
    return replace(address, **{**held, **more})  # type: ignore[arg-type]


def tag(resource: str, allocation: int, index: int = 0) -> Address:
    return Address(resource, f"eipalloc-{allocation}", f"203.0.113.{allocation}", index)


def state(*addresses: Address, node: Node = N1) -> ClusterState:
    return ClusterState(
        "web",
        7,
        {node.instance_id: node},
        {address.resource: address for address in addresses},
    )


def kinds(plan: SyncPlan) -> list[str]:
    return [what.value for what, _, _ in plan.changes]


def test_what_the_tags_say_already_changes_nothing() -> None:
    before = state(entry("eip", 1), entry("vip", 2, 1))
    plan = plan_sync(before, (tag("vip", 2, 1), tag("eip", 1)))
    assert (plan.addresses, plan.changes, plan.tag_errors) == (before.addresses, (), ())


REMEDY = "restore the tag, or run 'leave' and then 'join' to apply it"


@pytest.mark.parametrize(
    ("tagged", "mismatch"),
    [
        (tag("vip", 1), "203.0.113.1 is registered with resource=eip but tagged resource=vip"),
        (
            tag("eip", 1, 2),
            "203.0.113.1 is registered with private-ip-index=0 but tagged private-ip-index=2",
        ),
        (tag("eip", 2), "resource eip is registered with 203.0.113.1 but tagged on 203.0.113.2"),
    ],
    ids=["resource name", "private IP index", "Elastic IP"],
)
class TestEditedTag:
    def test_is_reported_and_not_applied_after_the_first_grant(
        self, tagged: Address, mismatch: str
    ) -> None:
        before = state(entry("eip", 1))
        plan = plan_sync(before, (tagged,))
        assert (plan.addresses, plan.changes) == (before.addresses, ())
        assert plan.tag_errors == (f"{mismatch}: {REMEDY}",)

    def test_is_applied_before_the_first_grant(self, tagged: Address, mismatch: str) -> None:
        reporting = replace(N1, report=builders.holding().report)
        plan = plan_sync(state(tag("eip", 1), node=reporting), (tagged,))
        assert (plan.addresses, plan.tag_errors) == ({tagged.resource: tagged}, ()), mismatch


def test_swapped_names_are_both_reported_and_change_nothing() -> None:
    before = state(entry("eip", 1), entry("vip", 2, 1))
    plan = plan_sync(before, (tag("vip", 1), tag("eip", 2, 1)))
    assert (plan.addresses, plan.changes) == (before.addresses, ())
    assert [error.split()[0] for error in plan.tag_errors] == ["203.0.113.1", "203.0.113.2"]


def test_mismatch_does_not_block_an_unrelated_new_address() -> None:
    plan = plan_sync(state(entry("eip", 1)), (tag("typo", 1), tag("vip", 2, 1)))
    assert plan.addresses == {"eip": entry("eip", 1), "vip": replace(tag("vip", 2, 1), term=11)}
    assert (kinds(plan), len(plan.tag_errors)) == (["added"], 1)


@pytest.mark.parametrize(
    "tagged",
    [(tag("typo", 1), tag("eip", 2, 1)), (tag("eip", 1, 1), tag("vip", 2, 0))],
    ids=["resource name", "private IP index"],
)
def test_new_address_cannot_take_a_registered_value_of_a_mismatched_address(
    tagged: tuple[Address, ...],
) -> None:
    before = state(entry("eip", 1))
    plan = plan_sync(before, tagged)
    assert (plan.addresses, len(plan.tag_errors)) == (before.addresses, 2)


def overlay(resource: str, tables: str, destination: str = "10.99.0.10") -> Address:
    return Address(resource, f"{tables}:{destination}/32=web", destination, None, kind="route")


GRANTED_OVERLAY = replace(overlay("vip", "rtb-1,rtb-2"), holder=N1.instance_id, term=3, rule="R040")


@pytest.mark.parametrize("tables", ["rtb-1", "rtb-1,rtb-2,rtb-3"])
@pytest.mark.parametrize(("resource", "errors"), [("vip", 0), ("typo", 1)])
def test_overlay_ip_keeps_its_grant_and_follows_its_route_tables(
    tables: str, resource: str, errors: int
) -> None:
    tagged = overlay(resource, tables)
    plan = plan_sync(state(GRANTED_OVERLAY), (tagged,))
    assert plan.addresses == {"vip": replace(GRANTED_OVERLAY, allocation_id=tagged.allocation_id)}
    assert (kinds(plan), len(plan.tag_errors)) == (["route_tables_changed"], errors)


def test_another_destination_for_an_overlay_resource_is_a_mismatch() -> None:
    plan = plan_sync(state(GRANTED_OVERLAY), (overlay("vip", "rtb-1,rtb-2", "10.99.0.11"),))
    assert (plan.addresses, len(plan.tag_errors)) == ({"vip": GRANTED_OVERLAY}, 1)


def test_an_address_without_a_tag_stays_and_one_of_another_cluster_leaves() -> None:
    before = state(entry("eip", 1), entry("vip", 2, 1))
    assert plan_sync(before, ()).addresses == before.addresses
    plan = plan_sync(before, (), elsewhere=("eipalloc-2",))
    assert plan.addresses == {"eip": entry("eip", 1)}
    assert kinds(plan) == ["left"]


def test_resource_name_is_free_once_its_address_is_tagged_for_another_cluster() -> None:
    plan = plan_sync(state(entry("eip", 1)), (tag("eip", 2),), elsewhere=("eipalloc-1",))
    assert plan.addresses == {"eip": replace(tag("eip", 2), term=11)}
    assert kinds(plan) == ["left", "added"]


@pytest.mark.parametrize(
    ("tagged", "same"),
    [
        ((tag("eip", 1, 0), tag("eip", 2, 1)), "eip-arbiter:resource"),
        ((tag("eip", 1, 0), tag("vip", 2, 0)), "eip-arbiter:private-ip-index"),
    ],
)
def test_doubles_among_the_tags_are_refused(tagged: tuple[Address, ...], same: str) -> None:
    with pytest.raises(ReportRejected, match=f"have the same {same}"):
        plan_sync(state(), tagged)


def test_one_that_lost_its_tag_keeps_its_place_while_a_node_speaks_of_its_resource() -> None:
    """Else a new one would be put there, and the two would displace each other for ever."""
    speaks = replace(N1, report=builders.holding().report)
    new = tag("vip", 2, 0)
    plan = plan_sync(state(entry("eip", 1), node=speaks), (new,))
    assert set(plan.addresses) == {"eip"}
    assert len(plan.tag_errors) == 1
    given_up = plan_sync(state(entry("eip", 1)), (new,))
    assert set(given_up.addresses) == {"eip", "vip"}


def test_whether_a_service_may_start_without_its_address_is_the_tags_word() -> None:
    waits = replace(tag("eip", 1), require_address=True)
    plan = plan_sync(state(entry("eip", 1)), (waits,))
    assert plan.addresses == {"eip": entry("eip", 1, require_address=True)}
    assert [(what.value, text) for what, _, text in plan.changes] == [
        ("chosen", "203.0.113.1 (eip) has a new start policy: its service waits for it")
    ]
    assert plan_sync(state(plan.addresses["eip"]), (waits,)).changes == ()
