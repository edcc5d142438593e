"""Tests how colocated resources affect the forecast, using the real scheduler."""

from __future__ import annotations

import pytest

from tests.support.agent.cibs import cib, clone, group, op_history, primitive
from tests.support.agent.offline_cluster import BAN_ON_N2, OfflineCluster

COLOCATED = "<rsc_colocation id='co' {}/>"
SET = (
    "<rsc_colocation id='co' score='INFINITY'><resource_set id='s' sequential='true'>"
    "<resource_ref id='eip'/><resource_ref id='fs'/><resource_ref id='app'/>"
    "</resource_set></rsc_colocation>"
)
START_FAILURE_ATTRIBUTES = "fail-count-{0}#start_0=INFINITY last-failure-{0}#start_0=1700000000"
DB = clone(primitive("db", kind="Stateful"), "promotable=true")
PROMOTED_DB_HISTORY = op_history("db", task="promote", kind="Stateful")


def build_colocated_cib(
    *others: str, constraints: str, n2_attributes: str = "", n2_history: str = ""
) -> str:
    """Return a CIB in which `eip` and the other resources all run on n1.

    Args:
        others: The names of the other resources.
        constraints: The XML of the constraints.
        n2_attributes: The transient node attributes of n2, such as fail counts, as `name=value`.
        n2_history: The XML of the operations that have run on n2. See `op_history`.
    """
    resources = "".join(map(primitive, ("eip", *others)))
    n1_history = "".join(map(op_history, ("eip", *others)))
    return cib(
        resources,
        constraints=constraints,
        nodes={"n1": n1_history, "n2": n2_history},
        transient={"n2": n2_attributes},
    )


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        (
            build_colocated_cib(
                "site",
                constraints=COLOCATED.format("rsc='site' with-rsc='eip' score='INFINITY'"),
                n2_attributes=START_FAILURE_ATTRIBUTES.format("site"),
            ),
            "colocated resource site: ",
        ),
        (
            build_colocated_cib(
                "site",
                constraints=COLOCATED.format("rsc='site' with-rsc='eip' score='INFINITY'")
                + BAN_ON_N2.format("site"),
            ),
            "colocated resource site: constraint avoid bans site",
        ),
        (
            build_colocated_cib(
                "fs",
                "app",
                constraints=SET,
                n2_attributes=START_FAILURE_ATTRIBUTES.format("fs"),
                n2_history=op_history("fs", rc=1),
            ),
            "colocated resource fs: fs has failed",
        ),
        (
            cib(
                group(primitive("eip"), primitive("app")) + DB,
                constraints=COLOCATED.format(
                    "rsc='c' rsc-role='Promoted' with-rsc='web' score='INFINITY'"
                ),
                nodes={
                    "n1": op_history("eip") + op_history("app") + PROMOTED_DB_HISTORY,
                    "n2": op_history("db", kind="Stateful"),
                },
                transient={"n1": "master-db=10", "n2": "master-db=-INFINITY"},
            ),
            "colocated resource c: db would not be promoted",
        ),
        (
            cib(
                primitive("eip") + DB,
                constraints=COLOCATED.format(
                    "rsc='eip' with-rsc='c' with-rsc-role='Promoted' score='2000'"
                ),
                nodes={
                    "n1": op_history("eip") + PROMOTED_DB_HISTORY,
                    "n2": op_history("db", kind="Stateful"),
                },
                transient={"n1": "master-db=150", "n2": "master-db=-INFINITY"},
            ),
            "colocated resource c: db would not be promoted",
        ),
    ],
    ids=["failed there", "banned there", "a set", "a database with the group", "with a database"],
)
def test_node_is_ineligible_if_colocated_service_cannot_run_there(
    cluster: OfflineCluster, text: str, reason: str
) -> None:
    placement = cluster.predict(text, holder="n1")
    assert placement.could_run is False
    assert placement.reason.startswith(reason)


def test_optional_or_stopped_colocated_resource_is_ignored(cluster: OfflineCluster) -> None:
    optional = COLOCATED.format("rsc='cache' with-rsc='eip' score='50'")
    text = build_colocated_cib(
        "cache", constraints=optional, n2_attributes=START_FAILURE_ATTRIBUTES.format("cache")
    )
    assert cluster.predict(text, holder="n1").could_run is True
    mandatory = COLOCATED.format("rsc='site' with-rsc='eip' score='INFINITY'") + BAN_ON_N2.format(
        "site"
    )
    site_stopped = cib(
        primitive("eip") + primitive("site"),
        constraints=mandatory,
        nodes={"n1": op_history("eip"), "n2": ""},
    )
    assert cluster.predict(site_stopped, holder="n1").could_run is True
