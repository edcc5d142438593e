"""The smallest clusters in which a seed has violated a property."""

from __future__ import annotations

import pytest

from tests.e2e.generated_clusters.generator import Facts
from tests.e2e.generated_clusters.properties import Property, check_switchover
from tests.e2e.generated_clusters.runs import check_cluster

CASES: dict[str, tuple[Property, Facts]] = {
    # The scheduler never comes to rest here if the old node keeps the highest promotion score.
    "promoted instance follows a clone with one instance": (
        check_switchover,
        (
            "clone license",
            "meta license-clone clone-max=1",
            "promotable app",
            "primitive ip",
            "order app-clone:promote ip",
            "colocate APP license-clone INFINITY",
            "colocate ip app-clone:Promoted INFINITY",
        ),
    ),
}


@pytest.mark.parametrize(("check", "facts"), CASES.values(), ids=CASES)
def test_property_is_evaluated_and_holds(check: Property, facts: Facts) -> None:
    result = check_cluster(facts, [check])
    assert (result.evaluated, result.violations) == ({check}, {})
