"""A floating IP that is in use changes its followed resource only if that does no harm."""

# ruff: noqa: F401 - the imports are fixtures

from dataclasses import replace

import pytest
from eip_arbiter import __version__
from eip_arbiter_cli.client.errors import ExitCode
from eip_contract.report import ResourceReport, ResourceState
from eip_contract.service import ServiceInstance, ServiceReport, ServiceState

from tests.support.cli.onboarding import fake_installer
from tests.support.cli.replace_ip import build_site, use_local_api

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("use_local_api")]
GONE = ResourceReport(ResourceState.STOPPED, 0, is_missing=True)
SERVICE = ServiceReport((ServiceInstance("n1", ServiceState.RUNNING),), ("n1",), ("eip", "nginx"))


def list_reports(cluster, version=__version__, **changes):
    reports = cluster.runs("n1", service=SERVICE), cluster.stands_by("n2")
    return [replace(each, agent_version=version, **changes) for each in reports]


def test_tag_changes_a_missing_resource_and_keeps_the_grant(run, cluster):
    site = build_site(run, cluster)
    site.tag(site.old, resource="typo")
    site.reconcile()
    active, standby = list_reports(cluster)
    site.reconciler.run_after_reports(replace(active, resources={"eip": GONE}), standby)
    assert list(cluster.snapshot.addresses) == ["eip"], "One node is not enough"
    before = cluster.snapshot.addresses["eip"].decision
    for old, new, renamed in (
        ("eip", "typo", {"eip": "typo"}),
        ("typo", "right", {"eip": "right", "typo": "right"}),
        ("right", "eip", {"typo": "eip", "right": "eip"}),
    ):
        site.tag(site.old, resource=new)
        site.reconciler.run_after_reports(*list_reports(cluster, resources={old: GONE}))
        state = cluster.snapshot
        assert (list(state.addresses), state.renamed_resources) == ([new], renamed)
        assert (state.addresses[new].decision.holder, site.find(site.old)) == (before.holder, "n1")


@pytest.mark.parametrize(("version", "followed"), [("0.10.0", "eip"), (__version__, "nginx")])
def test_tag_changes_an_existing_resource_only_with_current_agents(run, cluster, version, followed):
    site = build_site(run, cluster)
    site.tag(site.old, resource="nginx")
    site.reconciler.run_after_reports(*list_reports(cluster, version))
    assert list(cluster.snapshot.addresses) == [followed]


@pytest.mark.parametrize(
    ("version", "resource", "text"),
    [(__version__, "other", "running service: nginx, eip"), ("0.10.0", "nginx", "First upgrade")],
)
def test_join_refuses_a_change_that_would_end_failover(run, cluster, version, resource, text):
    site = build_site(run, cluster)
    for report in list_reports(cluster, version):
        cluster.local.deliver(report)
    tags = site.describe(site.old)["Tags"]
    result = run("join", cluster.id, f"--resource={resource}", "--yes")
    assert (result.status, text in result.err) == (ExitCode.REFUSED, True)
    assert site.describe(site.old)["Tags"] == tags
