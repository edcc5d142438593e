"""A move needs `--resource` only if the cluster's IPs belong to different services."""

from __future__ import annotations

import pytest
from eip_arbiter_cli.client.errors import ExitCode
from eip_contract.report import ResourceReport, ResourceState


def start(new_cluster, group: str):
    cluster = new_cluster(resources=("a", "b"))
    for node, state in (("n1", ResourceState.STARTED), ("n2", ResourceState.STOPPED)):
        resources = dict.fromkeys("ab", ResourceReport(state, 0, group=group, could_run=True))
        cluster.send(cluster.report(node, resources=resources, next_report_within_ms=60_000))
    return cluster


@pytest.mark.slow
@pytest.mark.parametrize("action", ["switchover", "failover"])
def test_ips_of_one_service_need_no_resource(run, new_cluster, action):
    cluster = start(new_cluster, group="a")
    result = run(action, cluster.id, "--to", "n2", "--yes", "--no-wait")
    assert result.status == 0, result
    assert cluster.snapshot.addresses["a"].decision.request
    assert run("cancel", cluster.id, "--yes").status == 0
    assert not cluster.snapshot.addresses["a"].decision.request


@pytest.mark.slow
def test_ips_of_different_services_need_a_resource(run, new_cluster):
    result = run("failover", start(new_cluster, group="").id, "--to", "n2", "--yes", "--no-wait")
    assert (result.status, "--resource" in result.err) == (ExitCode.USAGE, True)
