"""The scheduler's time grows with the square of the resources, so it is asked about few of them."""

from __future__ import annotations

import xml.etree.ElementTree as ET

import pytest
from eip_agent.state import Placement
from integration.agent.pacemaker.test_next_node import running
from support.agent.cibs import cib, primitive, ran
from support.agent.offline_cluster import APP_WITH_DB, EIP, FENCING, NOT_HERE, Files

OTHERS = [f"d{number}" for number in range(400)]
FENCE = "<primitive id='fence' class='stonith' type='fence_dummy'/>"
DB_AFTER_DISK = "<rsc_order id='then' first='disk' then='db'/>"
DB_WITH_DISK = "<rsc_colocation id='with' rsc='db' with-rsc='disk' score='INFINITY'/>"
SERVICE = EIP + primitive("db") + primitive("disk")


def with_others(text: str) -> str:
    """The same cluster with 400 more resources, which run on n1."""
    text = text.replace("</resources>", "".join(map(primitive, OTHERS)) + "</resources>")
    return text.replace("</lrm_resources>", "".join(map(ran, OTHERS)) + "</lrm_resources>", 1)


def asked_about(files: Files) -> set[str]:
    """The resources in the copy that the scheduler got, by their configuration or history."""
    root = ET.parse(files.scratch / "cib.xml").getroot()  # noqa: S314 - ours
    return {e.get("id", "") for e in root.iter() if e.tag in ("primitive", "lrm_resource")}


@pytest.mark.parametrize(
    ("small", "next_node", "counts"),
    [
        (cib(SERVICE), "n2", "eip"),
        (cib(SERVICE, constraints=NOT_HERE.format("disk")), "n2", "eip"),
        (cib(SERVICE, constraints=NOT_HERE.format("eip")), "", "eip"),
        (cib(SERVICE, constraints=APP_WITH_DB + DB_AFTER_DISK), "n2", "eip db disk"),
        (
            cib(SERVICE, constraints=NOT_HERE.format("disk") + DB_WITH_DISK + APP_WITH_DB),
            "",
            "eip db disk",
        ),
        (cib(EIP + FENCE, options=FENCING), "n2", "eip fence"),
    ],
    ids=["alone", "another is banned", "banned", "ordered", "banned two ties away", "fenced"],
)
def test_400_resources_that_nothing_ties_to_it_change_no_answer(
    files: Files, small: str, next_node: str, counts: str
) -> None:
    expected = files.ask(small)
    assert expected.next_node == next_node
    assert files.ask(with_others(small)) == expected
    assert asked_about(files) == set(counts.split())


def test_a_bundle_keeps_the_history_of_what_pacemaker_makes_of_it(files: Files) -> None:
    bundle = (
        "<bundle id='b'><docker image='x' replicas='1'/>"
        f"<network control-port='3121' ip-range-start='10.0.0.50'/>{primitive('web')}</bundle>"
    )
    text = with_others(running(files, cib(bundle, nodes={"n1": "", "n2": ""})))
    assert files.ask(text, resource="web") == Placement(could_run=True, next_node="n2")
    assert asked_about(files) == {"web", "b-0", "b-docker-0", "b-ip-10.0.0.50"}


def test_a_resource_that_an_acl_refers_to_stays(files: Files) -> None:
    """Without it the copy would not be valid."""
    role = "<acl_role id='role'><acl_permission id='p' kind='read' reference='d7'/></acl_role>"
    text = with_others(cib(EIP)).replace("</configuration>", f"<acls>{role}</acls></configuration>")
    assert files.ask(text) == Placement(could_run=True, next_node="n2")
    assert asked_about(files) == {"eip", "d7"}
