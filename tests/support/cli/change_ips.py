"""What `test_change_ips.py` shares with other tests."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest
from eip_arbiter_cli import __version__
from eip_arbiter_cli.client.errors import ExitCode
from eip_arbiter_cli.provision import waiting
from eip_contract.report import NodeReport

from tests.support.cli.replace_ip import Site, build_site
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.stack_fixtures import NewCluster


def following(report: NodeReport, *names: str) -> NodeReport:
    resources = dict.fromkeys(names, report.resources["eip"])
    return replace(report, resources=resources, agent_version=__version__)


def check(site: Site, *names: str) -> None:
    """Run the periodic check while the agents follow these resources."""
    cluster = site.cluster
    ips = tuple(address.public_ip for address in cluster.world.addresses.values())
    reports = cluster.runs("n1", public_ips=ips), cluster.stands_by("n2")
    site.reconciler.run_after_reports(*(following(report, *names) for report in reports))


@pytest.fixture
def site(run: Run, cluster: Cluster) -> Site:
    site = build_site(run, cluster)
    check(site, "eip")
    return site


def report_while_waiting(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> Callable[[float], None]:
    """Make each pause of the CLI deliver reports about the arbiter's IPs, and return the pause."""

    def report(seconds: float) -> None:
        cluster.local.wait(seconds)
        addresses = cluster.snapshot.addresses
        ips = tuple(each.ip for each in addresses.values() if not each.is_overlay_ip)
        for each in (cluster.runs("n1", public_ips=ips), cluster.stands_by("n2")):
            cluster.local.deliver(following(each, *addresses))

    monkeypatch.setattr(waiting.time, "sleep", report)
    return report


@pytest.fixture
def pair(run: Run, new_cluster: NewCluster, monkeypatch: pytest.MonkeyPatch) -> Site:
    """Return a cluster with two IPs. `new` is the second one."""
    site = build_site(run, new_cluster(resources=("eip", "eip2")))
    report_while_waiting(site.cluster, monkeypatch)
    site.new = site.cluster.world.addresses["eip2"].public_ip
    assert run("join", site.cluster.id, "--fallback", "-y").status == ExitCode.OK
    check(site, "eip", "eip2")
    assert site.reconciler.problems == ""
    return site
