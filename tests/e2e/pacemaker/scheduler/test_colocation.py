"""Tests how colocated resources affect the forecast, using the real scheduler."""

from __future__ import annotations

import pytest

from tests.support.agent.cibs import cib, clone, group, primitive, ran
from tests.support.agent.offline_cluster import BAN_ON_N2, OfflineCluster

COLOCATED = "<rsc_colocation id='co' {}/>"
SET = (
    "<rsc_colocation id='co' score='INFINITY'><resource_set id='s' sequential='true'>"
    "<resource_ref id='eip'/><resource_ref id='fs'/><resource_ref id='app'/>"
    "</resource_set></rsc_colocation>"
)
FAILED = "fail-count-{0}#start_0=INFINITY last-failure-{0}#start_0=1700000000"
DB = clone(primitive("db", kind="Stateful"), "promotable=true")
PROMOTED = ran("db", task="promote", kind="Stateful")


def build_colocated_cib(
    *others: str, constraints: str, transient: str = "", n2_history: str = ""
) -> str:
    """Return a CIB in which `eip` and the other resources all run on n1."""
    resources = "".join(map(primitive, ("eip", *others)))
    n1_history = "".join(map(ran, ("eip", *others)))
    return cib(
        resources,
        constraints=constraints,
        nodes={"n1": n1_history, "n2": n2_history},
        transient={"n2": transient},
    )


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        (
            build_colocated_cib(
                "site",
                constraints=COLOCATED.format("rsc='site' with-rsc='eip' score='INFINITY'"),
                transient=FAILED.format("site"),
            ),
            "colocated resource site: ",
        ),
        (
            build_colocated_cib(
                "site",
                constraints=COLOCATED.format("rsc='site' with-rsc='eip' score='INFINITY'")
                + BAN_ON_N2.format("site"),
            ),
            "colocated resource site: constraint avoid keeps site off",
        ),
        (
            build_colocated_cib(
                "fs",
                "app",
                constraints=SET,
                transient=FAILED.format("fs"),
                n2_history=ran("fs", rc=1),
            ),
            "colocated resource fs: fs has failed",
        ),
        (
            cib(
                group(primitive("eip"), primitive("app")) + DB,
                constraints=COLOCATED.format(
                    "rsc='c' rsc-role='Promoted' with-rsc='web' score='INFINITY'"
                ),
                nodes={"n1": ran("eip") + ran("app") + PROMOTED, "n2": ran("db", kind="Stateful")},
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
                nodes={"n1": ran("eip") + PROMOTED, "n2": ran("db", kind="Stateful")},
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
    text = build_colocated_cib("cache", constraints=optional, transient=FAILED.format("cache"))
    assert cluster.predict(text, holder="n1").could_run is True
    mandatory = COLOCATED.format("rsc='site' with-rsc='eip' score='INFINITY'") + BAN_ON_N2.format(
        "site"
    )
    site_stopped = cib(
        primitive("eip") + primitive("site"),
        constraints=mandatory,
        nodes={"n1": ran("eip"), "n2": ""},
    )
    assert cluster.predict(site_stopped, holder="n1").could_run is True
