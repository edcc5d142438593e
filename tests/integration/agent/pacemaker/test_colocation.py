"""What has to run with an address for it to be of use, as the real scheduler places it."""

from __future__ import annotations

import pytest
from support.agent.cibs import cib, clone, group, primitive, ran
from support.agent.offline_cluster import NOT_HERE, Files

pytestmark = pytest.mark.long

COLOCATED = "<rsc_colocation id='co' {}/>"
SET = (
    "<rsc_colocation id='co' score='INFINITY'><resource_set id='s' sequential='true'>"
    "<resource_ref id='eip'/><resource_ref id='fs'/><resource_ref id='app'/>"
    "</resource_set></rsc_colocation>"
)
FAILED = "fail-count-{0}#start_0=INFINITY last-failure-{0}#start_0=1700000000"
DB = clone(primitive("db", kind="Stateful"), "promotable=true")
PROMOTED = ran("db", task="promote", kind="Stateful")


def beside(*others: str, constraints: str, transient: str = "", there: str = "") -> str:
    """A cluster where all of these run beside the address on n1."""
    made = "".join(map(primitive, ("eip", *others)))
    here = "".join(map(ran, ("eip", *others)))
    return cib(
        made, constraints=constraints, nodes={"n1": here, "n2": there}, transient={"n2": transient}
    )


@pytest.mark.parametrize(
    ("text", "why"),
    [
        (
            beside(
                "site",
                constraints=COLOCATED.format("rsc='site' with-rsc='eip' score='INFINITY'"),
                transient=FAILED.format("site"),
            ),
            "site has to run with it: ",
        ),
        (
            beside(
                "site",
                constraints=COLOCATED.format("rsc='site' with-rsc='eip' score='INFINITY'")
                + NOT_HERE.format("site"),
            ),
            "site has to run with it: constraint avoid keeps site off",
        ),
        (
            beside(
                "fs", "app", constraints=SET, transient=FAILED.format("fs"), there=ran("fs", rc=1)
            ),
            "fs has to run with it: fs has failed",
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
            "c has to run with it: db would not be promoted",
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
            "c has to run with it: db would not be promoted",
        ),
    ],
    ids=["failed there", "banned there", "a set", "a database with the group", "with a database"],
)
def test_a_standby_where_the_service_cannot_follow_the_address_is_none(
    files: Files, text: str, why: str
) -> None:
    found = files.ask(text, holder="n1")
    assert found.could_run is False
    assert found.reason.startswith(why)


def test_what_only_likes_to_be_near_or_does_not_run_anyway_counts_for_nothing(files: Files) -> None:
    near = COLOCATED.format("rsc='cache' with-rsc='eip' score='50'")
    text = beside("cache", constraints=near, transient=FAILED.format("cache"))
    assert files.ask(text, holder="n1").could_run is True
    tied = COLOCATED.format("rsc='site' with-rsc='eip' score='INFINITY'") + NOT_HERE.format("site")
    down = cib(
        primitive("eip") + primitive("site"), constraints=tied, nodes={"n1": ran("eip"), "n2": ""}
    )
    assert files.ask(down, holder="n1").could_run is True
