"""The error of a real Pacemaker tool shows the reason for the failure."""

from __future__ import annotations

import pytest
from eip_agent.cluster import ClusterError
from eip_agent.pacemaker.runner import run

from tests.pacemaker.clusters import APP, EIP, build
from tests.support.agent.offline_cluster import OfflineCluster

INVALID = "<primitive id='invalid'><!-- A comment\nof two lines --></primitive>"


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (("--create", "--scope", "resources", "--xml-text", INVALID), "does not conform"),
        (("--no-such-option",), "--no-such-option"),
    ],
    ids=["reason after the CIB", "reason before the usage"],
)
def test_error_of_cibadmin_has_the_reason_and_not_the_cib(
    cluster: OfflineCluster, arguments: tuple[str, ...], reason: str
) -> None:
    cluster.load(build(EIP + APP))
    with pytest.raises(ClusterError, match=reason) as caught:
        run("cibadmin", *arguments, timeout_seconds=60)
    assert "<cib" not in str(caught.value)
