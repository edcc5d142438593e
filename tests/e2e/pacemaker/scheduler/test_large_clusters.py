"""Tests the pruning of large CIBs, which limits the scheduler's quadratic run time."""

from __future__ import annotations

import xml.etree.ElementTree as ET

import pytest
from eip_agent.node_state import Placement

from tests.support.agent.cibs import cib, op_history, primitive
from tests.support.agent.offline_cluster import (
    BAN_ON_N2,
    EIP,
    EIP_WITH_DB,
    FENCING,
    OfflineCluster,
    start_all_resources,
)

pytestmark = pytest.mark.nightly

UNRELATED = [f"d{number}" for number in range(400)]
FENCE = "<primitive id='fence' class='stonith' type='fence_dummy'/>"
DB_AFTER_DISK = "<rsc_order id='then' first='disk' then='db'/>"
DB_WITH_DISK = "<rsc_colocation id='with' rsc='db' with-rsc='disk' score='INFINITY'/>"
SERVICE = EIP + primitive("db") + primitive("disk")


def add_unrelated_resources(text: str) -> str:
    """Return the CIB with 400 more resources, which run on n1."""
    text = text.replace("</resources>", "".join(map(primitive, UNRELATED)) + "</resources>")
    return text.replace(
        "</lrm_resources>", "".join(map(op_history, UNRELATED)) + "</lrm_resources>", 1
    )


def get_simulated_resources(cluster: OfflineCluster) -> set[str]:
    """Return the resources that have a definition or a history in the pruned CIB."""
    root = ET.parse(cluster.scratch / "cib.xml").getroot()  # noqa: S314 - written by this test
    return {
        element.get("id", "")
        for element in root.iter()
        if element.tag in ("primitive", "lrm_resource")
    }


@pytest.mark.parametrize(
    ("small_cib", "next_node", "kept"),
    [
        (cib(SERVICE), "n2", "eip"),
        (cib(SERVICE, constraints=BAN_ON_N2.format("disk")), "n2", "eip"),
        (cib(SERVICE, constraints=BAN_ON_N2.format("eip")), "", "eip"),
        (cib(SERVICE, constraints=EIP_WITH_DB + DB_AFTER_DISK), "n2", "eip db disk"),
        (
            cib(SERVICE, constraints=BAN_ON_N2.format("disk") + DB_WITH_DISK + EIP_WITH_DB),
            "",
            "eip db disk",
        ),
        (cib(EIP + FENCE, options=FENCING), "n2", "eip fence"),
    ],
    ids=["alone", "another is banned", "banned", "ordered", "indirect dependency banned", "fenced"],
)
def test_unrelated_resources_are_pruned_without_changing_the_placement(
    cluster: OfflineCluster, small_cib: str, next_node: str, kept: str
) -> None:
    expected = cluster.predict(small_cib)
    assert expected.next_node == next_node
    assert cluster.predict(add_unrelated_resources(small_cib)) == expected
    assert get_simulated_resources(cluster) == set(kept.split())


def test_pruning_keeps_history_of_implicit_bundle_resources(cluster: OfflineCluster) -> None:
    bundle = (
        "<bundle id='b'><docker image='x' replicas='1'/>"
        f"<network control-port='3121' ip-range-start='10.0.0.50'/>{primitive('web')}</bundle>"
    )
    text = add_unrelated_resources(
        start_all_resources(cluster, cib(bundle, nodes={"n1": "", "n2": ""}))
    )
    assert cluster.predict(text, resource="web") == Placement(could_run=True, next_node="n2")
    assert get_simulated_resources(cluster) == {"web", "b-0", "b-docker-0", "b-ip-10.0.0.50"}


def test_pruning_keeps_resource_referenced_by_acl(cluster: OfflineCluster) -> None:
    """A dangling reference would make the pruned CIB invalid."""
    role = "<acl_role id='role'><acl_permission id='p' kind='read' reference='d7'/></acl_role>"
    text = add_unrelated_resources(cib(EIP)).replace(
        "</configuration>", f"<acls>{role}</acls></configuration>"
    )
    assert cluster.predict(text) == Placement(could_run=True, next_node="n2")
    assert get_simulated_resources(cluster) == {"eip", "d7"}
