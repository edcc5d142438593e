"""`join` and `remove-ip` succeed only with evidence, even next to another command."""

# ruff: noqa: F811 - the tests' parameters are the imported fixtures

from __future__ import annotations

import itertools
import threading

import pytest
from botocore.client import BaseClient
from eip_arbiter_cli.client.errors import ExitCode
from eip_arbiter_cli.provision import waiting

from tests.support.cli.change_ips import (
    following,
    pair,  # noqa: F401
    report_while_waiting,
    site,  # noqa: F401
)
from tests.support.cli.onboarding import (
    ec2,
    fake_installer,  # noqa: F401
)
from tests.support.cli.replace_ip import (
    assert_refused,
    use_local_api,  # noqa: F401
)

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("use_local_api")]


@pytest.fixture(autouse=True)
def _poll_rarely(monkeypatch):
    monkeypatch.setattr(waiting, "POLL_INTERVAL_SECONDS", 8)
    monkeypatch.setattr(waiting, "TIMEOUT_SECONDS", 20)


def run_during(number, first, second):
    """Run `second` completely just before the n-th write of `first`, and return both statuses."""
    original, counter, results = BaseClient._make_api_call, itertools.count(1), []  # noqa: SLF001

    def call(client, operation, params):
        is_write = operation.startswith(("CreateTags", "DeleteTags", "PutRole", "DeleteRole"))
        is_cli = threading.current_thread() is threading.main_thread()
        if is_cli and is_write and next(counter) == number:
            results.append(second())
        return original(client, operation, params)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(BaseClient, "_make_api_call", call)
        return first().status, results[0].status


def assert_permitted(site):
    policy = site.read_fallback_policy()
    for address in site.cluster.snapshot.addresses.values():
        assert site.describe(address.ip)["AllocationId"] in policy


def test_plain_join_during_a_replacement(run, site, monkeypatch):
    report_while_waiting(site.cluster, monkeypatch)
    assert run("join", site.cluster.id, "--fallback", "-y").status == ExitCode.OK
    join = "join", site.cluster.id, "-y"
    assert run_during(2, lambda: run(*site.replace), lambda: run(*join)) == (0, 0)
    assert_permitted(site)


@pytest.mark.parametrize("number", [1, 3], ids=["at the prompt", "before the policy's write"])
def test_replacement_during_a_removal(run, pair, number):
    name, spare = pair.cluster.id, ec2(pair.cluster).allocate_address(Domain="vpc")["PublicIp"]
    remove = "remove-ip", name, pair.new, "-y"
    replace = "join", name, f"--address={spare}", f"--replace={pair.old}", "-y"
    assert run_during(number, lambda: run(*remove), lambda: run(*replace)) == (0, 0)
    assert_permitted(pair)


def test_tag_alone_adds_no_ip_to_the_policy(run, pair):
    spare = ec2(pair.cluster).allocate_address(Domain="vpc")
    pair.tag(spare["PublicIp"], cluster=pair.cluster.id, resource="eip")
    assert run("remove-ip", pair.cluster.id, pair.new, "-y").status == ExitCode.OK
    assert spare["AllocationId"] not in pair.read_fallback_policy()


def test_replacement_is_refused_if_no_agent_reports(run, site):
    site.cluster.local.wait(60)
    assert_refused(run, site, "No agent is reporting")


def test_replacement_fails_if_the_agents_fall_silent_before_the_move(run, site):
    replace = lambda: run(*site.replace)  # noqa: E731
    pause = lambda: site.cluster.local.wait(60) or run("status", site.cluster.id)  # noqa: E731
    assert run_during(1, replace, pause)[0] == ExitCode.TIMEOUT
    assert site.cluster.id in str(site.describe(site.old)["Tags"])


def test_old_ip_keeps_failing_over_if_ec2_denies_the_new_one(run, site, monkeypatch):
    report_while_waiting(site.cluster, monkeypatch)
    denial = {"operation": "AssociateAddress", "code": "UnauthorizedOperation", "status": 403}
    site.cluster.aws.faults.set("error", **denial)
    result = run(*site.replace)
    assert (result.status, "still fails over" in result.err) == (ExitCode.TIMEOUT, True)
    site.cluster.aws.faults.clear()
    site.fail_over()
    assert (site.find(site.old), site.find(site.new)) == ("n2", None)


def test_removal_succeeds_although_the_standby_node_has_just_died(run, pair, monkeypatch):
    cluster = pair.cluster

    def report(seconds):
        cluster.local.wait(seconds)
        survivor = cluster.runs("n1", lost=("n2",))
        cluster.local.deliver(following(survivor, *cluster.snapshot.addresses))

    monkeypatch.setattr(waiting.time, "sleep", report)
    assert run("remove-ip", cluster.id, pair.new, "-y").status == ExitCode.OK


@pytest.mark.parametrize(
    "command",
    [
        "remove-ip web 203.0.113.9 --yes -m --dry-run",
        "switchover web --yes --reason --dry-run",
        "failover web -m --to=n2",
        "silence web -m --end",
        "leave web -m -y",
        "join web --yes --save --dry-run",
    ],
)
def test_option_is_no_value(run, command):
    result = run(*command.split())
    assert (result.status, "the value is missing" in result.err) == (ExitCode.USAGE, True)


def test_long_silence_is_refused_in_the_users_terms(run):
    result = run("silence", "web", "--for", "91d")
    assert (result.status, "to 90 days, but not '91d'" in result.err) == (ExitCode.REFUSED, True)
