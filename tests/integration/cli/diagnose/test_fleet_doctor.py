"""`eip-arbiter doctor` without a name checks every cluster."""

import json
from dataclasses import replace

import pytest
from eip_arbiter_cli.client.control_plane import ControlPlane
from eip_arbiter_cli.client.errors import AwsFailureError, ExitCode
from eip_contract.findings import FindingCode, NodeFinding

from tests.support.arbiter.cost import build_heartbeat, item_bytes

pytestmark = pytest.mark.slow


def report(cluster, seq, **changes):
    for node in ("n1", "n2"):
        cluster.local.deliver(replace(build_heartbeat(cluster, node), seq=seq, **changes))


def test_each_cluster_counts_for_the_one_exit_status(new_cluster, run, monkeypatch):
    healthy, old, at_risk, failing = clusters = [new_cluster() for _ in range(4)]
    for each in clusters:
        each.world.associate("n1", "eip")
        for seq in (1, 2):
            report(each, seq, agent_version="0.9.0" if each is old else "0.10.0")
    result = run("doctor")
    assert (result.status, result.out.splitlines()[-1]) == (0, "4 of 4 clusters passed.")
    assert ["ok", old.id, "0.9.0"] in map(str.split, result.out.splitlines())

    report(at_risk, 3, findings=(NodeFinding(FindingCode.NO_APPLICATION, "eip"),))
    send = ControlPlane.send

    def fail_one(self, action, **fields):
        if action == "doctor" and fields["cluster"] == failing.id:
            raise AwsFailureError("the API function has timed out", ExitCode.TIMEOUT)
        return send(self, action, **fields)

    monkeypatch.setattr(ControlPlane, "send", fail_one)
    result = run("doctor")
    assert (result.status, result.out.splitlines()[-1]) == (1, "2 of 4 clusters passed.")
    assert "No application is tied" in result.out
    document = json.loads(run("doctor", "--json").out)
    assert (document["outcome"], list(document["errors"])) == ("problems", [failing.id])
    passed = {each["cluster"] for each in document["clusters"] if each["outcome"] == "ok"}
    assert passed == {healthy.id, old.id}


def test_state_item_of_a_healthy_cluster_fits_into_two_write_units(cluster, local_reconciler):
    local_reconciler.run_after_reports(*(build_heartbeat(cluster, node) for node in ("n1", "n2")))
    assert local_reconciler.health.problems == ()
    assert item_bytes(cluster.item()) <= 2048
