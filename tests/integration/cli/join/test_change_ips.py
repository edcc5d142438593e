"""`join` and `remove-ip` end only after the arbiter has applied their change."""

# ruff: noqa: F811 - the parameters are imported fixtures

from __future__ import annotations

import itertools
import subprocess
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.api.addresses import ReplacementError
from eip_arbiter.api.requests import RefusedError
from eip_arbiter_cli.client.control_plane import ControlPlane
from eip_arbiter_cli.client.errors import AwsFailureError, ExitCode
from eip_arbiter_cli.provision import waiting
from eip_arbiter_cli.provision.waiting import wait_for_agents, wait_for_tags

from tests.support.cli.change_ips import check, following, pair, report_while_waiting, site  # noqa: F401
from tests.support.cli.interrupted_onboarding import run_and_kill_after
from tests.support.cli.onboarding import (
    VIP,
    ec2,
    fake_installer,  # noqa: F401
    join_args,
    list_writes,
    mixed,  # noqa: F401
    read_setup,
    reset_setup,
    web,  # noqa: F401
)
from tests.support.cli.replace_ip import (
    Site,
    build_site,
    use_local_api,  # noqa: F401
)
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.stack_fixtures import NewCluster, enable_overlay_ips
from tools.lab.emulator import seeding

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("use_local_api")]


def remove(site: Site, *options: str) -> tuple[str, ...]:
    return "remove-ip", site.cluster.id, site.new, "-y", "--json", *options


def test_removed_ip_stays_in_place_and_the_other_ip_fails_over(run: Run, pair: Site) -> None:
    allocation_id = pair.describe(pair.new)["AllocationId"]
    assert allocation_id in pair.read_fallback_policy()
    result = run(*remove(pair, "-m", "retired"))
    assert (result.status, "still follows eip2" in result.err) == (ExitCode.OK, True)
    assert run("status", pair.cluster.id).status == ExitCode.OK
    assert not run("join", pair.cluster.id, "--dry-run", "--json").response["changes"]
    assert list(pair.cluster.snapshot.addresses) == ["eip"]
    assert allocation_id not in pair.read_fallback_policy()
    assert "eip2" not in str(read_setup(pair.cluster))
    assert "retired" in run("history", pair.cluster.id, "--json").response["message"]
    check(pair, "eip")
    assert (pair.reconciler.problems, pair.reconciler.mailer.emails) == ("", [])
    pair.fail_over()
    assert (pair.find(pair.old), pair.find(pair.new)) == ("n2", "n1")


def test_ip_without_tag_and_agents_alerts_until_it_is_removed(run: Run, pair: Site) -> None:
    pair.untag(pair.new)
    for _ in range(3):
        check(pair, "eip")
    assert f"{pair.new} has lost its" in pair.reconciler.problems
    since = pair.cluster.aws.journal.now()
    assert run(*remove(pair, "--state-only")).status == ExitCode.OK
    assert list_writes(pair.cluster.aws, since) == []
    for _ in range(3):
        check(pair, "eip")
    kinds = pair.reconciler.notifier.kinds
    assert pair.reconciler.problems == ""
    assert kinds.count("Problem Resolved") == kinds.count("Problem Opened") > 0


def test_released_ip_can_be_removed(run: Run, pair: Site) -> None:
    replace(pair, old=pair.new).release()
    assert run(*remove(pair)).status == ExitCode.OK
    assert list(pair.cluster.snapshot.addresses) == ["eip"]


def test_removed_ip_can_be_added_again(run: Run, pair: Site) -> None:
    private_ip = pair.describe(pair.new)["PrivateIpAddress"]
    assert run(*remove(pair)).status == ExitCode.OK
    add = "join", pair.cluster.id, f"--address={pair.new}", "--resource=eip2", "-y"
    assert run(*add).status == ExitCode.OK
    assert sorted(pair.cluster.snapshot.addresses) == ["eip", "eip2"]
    assert not pair.cluster.snapshot.removed_resources
    status = run("status", pair.cluster.id, "--json").response
    assert (status["state"], "No agent follows eip2 yet" in status["message"]) == ("at_risk", True)
    check(pair, "eip", "eip2")
    assert (pair.describe(pair.new)["PrivateIpAddress"], pair.reconciler.problems) == (
        private_ip,
        "",
    )


def test_mistaken_removals_change_nothing(run: Run, pair: Site, site: Site) -> None:
    since = pair.cluster.aws.journal.now()
    assert "still shows" in run(*remove(pair, "--state-only")).err
    assert "is not a floating IP" in run("remove-ip", pair.cluster.id, site.old, "-y").err
    assert "is the only floating IP" in run("remove-ip", site.cluster.id, site.old, "-y").err
    check(pair, "eip", "eip2")
    pair.cluster.local.request_failover(pair.cluster, resource="eip2", force=True)
    assert "is moving" in run(*remove(pair)).err
    assert list_writes(pair.cluster.aws, since) == []
    assert len(pair.cluster.snapshot.addresses) == 2


def test_failed_tag_lookup_removes_nothing(pair: Site) -> None:
    pair.untag(pair.new)
    pair.cluster.aws.faults.set("error", operation="DescribeAddresses", code="Unavailable")
    request = {"action": "remove-ip", "cluster": pair.cluster.id, "address": pair.new}
    with pytest.raises(RefusedError, match="cannot read the tags"):
        pair.cluster.local.dispatch(request)


def test_arbiter_removes_an_ip_without_reading_the_instances(pair: Site) -> None:
    pair.untag(pair.new)
    since = pair.cluster.aws.journal.now()
    request = {"action": "remove-ip", "cluster": pair.cluster.id, "address": pair.new}
    assert pair.cluster.local.dispatch(request)["outcome"] == "removed"
    assert "DescribeInstances" not in {x.operation for x in pair.cluster.calls(since, "local")}


def test_overlay_ip_loses_its_tags_and_keeps_its_routes(
    run: Run,
    mixed: Cluster,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(waiting, "wait_for_tags", wait_for_tags)
    enable_overlay_ips(mixed.aws, mixed.local)
    monkeypatch.setattr(mixed.local, "_ec2_reader", mixed.local.arbiter.inventory)
    assert run(*join_args(mixed, "--fallback")).status == ExitCode.OK
    mixed.local.deliver(following(mixed.stands_by("n2"), "eip", "vip"))
    mixed.local.deliver(following(mixed.runs("n1"), "eip", "vip"))
    mixed.confirm_members()
    assert sorted(mixed.snapshot.addresses) == ["eip", "vip"]
    report_while_waiting(mixed, monkeypatch)(1)
    vpc = ec2(mixed).describe_instances(InstanceIds=[mixed.instance("n1")])["Reservations"][0]
    table = ec2(mixed).create_route_table(VpcId=vpc["Instances"][0]["VpcId"])["RouteTable"]
    delay_tags(mixed, monkeypatch, 2)
    addition = f"--address={VIP}", f"--route-table={table['RouteTableId']}", "--fallback"
    assert run("join", mixed.id, *addition, "-y").status == ExitCode.OK
    assert table["RouteTableId"] in str(mixed.snapshot.addresses["vip"].floating_ip)
    since = mixed.aws.journal.now()
    assert run("remove-ip", mixed.id, VIP, "-y").status == ExitCode.OK
    assert not run("join", mixed.id, "--dry-run", "--json").response["changes"]
    assert list(mixed.snapshot.addresses) == ["eip"]
    assert "table0" not in read_setup(mixed)
    assert set(list_writes(mixed.aws, since)) == {"PutRolePolicy", "DeleteTags"}


@pytest.mark.timeout(300)
def test_removal_can_be_finished_after_being_killed_at_any_step(run: Run, pair: Site) -> None:
    add = "join", pair.cluster.id, f"--address={pair.new}", "--resource=eip2", "-y"
    for number in itertools.count(1):
        if not run_and_kill_after(number, lambda: run(*remove(pair))):
            break
        assert run(*remove(pair)).status == ExitCode.OK
        assert pair.describe(pair.new)["AllocationId"] not in pair.read_fallback_policy()
        assert "eip2" not in str(read_setup(pair.cluster))
        assert list(pair.cluster.snapshot.addresses) == ["eip"]
        assert run(*add).status == ExitCode.OK
    assert number > 3


def delay_tags(cluster: Cluster, monkeypatch: pytest.MonkeyPatch, scans: int) -> None:
    """Make the API's next scans show the tags as they are now."""
    reader = cluster.local._ec2_reader  # noqa: SLF001
    old, scan = [reader.scan_tags()] * scans, reader.scan_tags
    monkeypatch.setattr(reader, "scan_tags", lambda *ids: old.pop() if old else scan(*ids))


def test_commands_wait_for_late_tags(run: Run, pair: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    delay_tags(pair.cluster, monkeypatch, 3)
    assert run(*remove(pair)).status == ExitCode.OK
    assert list(pair.cluster.snapshot.addresses) == ["eip"]
    pair.new = ec2(pair.cluster).allocate_address(Domain="vpc")["PublicIp"]
    delay_tags(pair.cluster, monkeypatch, 3)
    assert run(*pair.replace).status == ExitCode.OK
    assert pair.find(pair.new) == "n1"


@pytest.mark.parametrize("address", ["eip2", "vip"])
def test_removed_ip_does_not_return_if_ec2_shows_its_tags_again(
    run: Run, new_cluster: NewCluster, monkeypatch: pytest.MonkeyPatch, address: str
) -> None:
    cluster = new_cluster(resources=("eip", "eip2"), overlays={"vip": VIP})
    enable_overlay_ips(cluster.aws, cluster.local)
    reader: Any = cluster.local.arbiter.inventory
    monkeypatch.setattr(cluster.local, "_ec2_reader", reader)
    assert run(*join_args(reset_setup(cluster), "--resource=eip", "--resource=eip2")).status == 0
    cluster.local.deliver(following(cluster.stands_by("n2"), "eip", "eip2", "vip"))
    cluster.local.deliver(following(cluster.runs("n1"), "eip", "eip2", "vip"))
    cluster.confirm_members()
    report_while_waiting(cluster, monkeypatch)(1)
    ip = VIP if address == "vip" else cluster.world.addresses[address].public_ip
    old, scan = reader.scan_tags(cluster.id), reader.scan_tags

    def scan_tags(*ids: str) -> Any:
        return scan(*ids) if address in cluster.snapshot.addresses else old

    monkeypatch.setattr(reader, "scan_tags", scan_tags)
    assert run("remove-ip", cluster.id, ip, "-y").status == ExitCode.OK
    assert address not in cluster.snapshot.addresses


def test_replacement_does_not_wait_for_a_stopped_service(run: Run, site: Site) -> None:
    cluster = site.cluster
    cluster.local.deliver(following(cluster.stands_by("n1", public_ips=(site.old,)), "eip"))
    result = run(*site.replace, "--json")
    assert f"moves {site.new} only when it starts" in result.response["message"]
    check(site, "eip")
    assert (site.find(site.new), site.reconciler.problems) == ("n1", "")


def test_unavailable_arbiter_leaves_the_old_ip_in_charge(
    run: Run, site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    invoke = ControlPlane._invoke_function  # noqa: SLF001

    def fail_sync(control_plane: ControlPlane, function: str, action: str, payload: Any) -> Any:
        if action == "sync":
            raise AwsFailureError("Lambda is down", ExitCode.UNKNOWN)
        return invoke(control_plane, function, action, payload)

    with monkeypatch.context() as patch:
        patch.setattr(ControlPlane, "_invoke_function", fail_sync)
        result = run(*site.replace)
    assert (result.status, "safe to run this command" in result.err) == (ExitCode.UNKNOWN, True)
    assert (site.cluster.address.ip, bool(site.describe(site.old)["Tags"])) == (site.old, True)
    check(site, "eip")
    assert "A tag needs attention" in site.reconciler.problems
    assert run(*site.replace).status == ExitCode.OK
    assert (site.find(site.new), site.reconciler.problems) == ("n1", "")


def test_old_ip_keeps_its_tags_and_fails_over_after_a_timeout(
    run: Run, site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(waiting, "TIMEOUT_SECONDS", 0)
    delay_tags(site.cluster, monkeypatch, 1)
    result = run(*site.replace)
    assert (result.status, f"tags of {site.new}" in result.err) == (ExitCode.TIMEOUT, True)
    assert site.describe(site.old)["Tags"]
    site.fail_over()
    assert (site.find(site.old), site.find(site.new)) == ("n2", None)


def test_move_that_ec2_denies_is_a_timeout(
    run: Run, site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(waiting, "TIMEOUT_SECONDS", 0)
    faults = site.cluster.aws.faults
    faults.set("error", operation="AssociateAddress", code="UnauthorizedOperation", status=403)
    result = run(*site.replace)
    assert (result.status, "would not move" in result.err) == (ExitCode.TIMEOUT, True)
    assert site.find(site.old) == "n1"
    faults.clear()
    check(site, "eip")
    assert run(*site.replace).status == ExitCode.OK
    assert (site.find(site.new), site.reconciler.problems) == ("n1", "")


@pytest.mark.timeout(300)
def test_stored_ip_has_its_tag_at_every_step_of_a_replacement(run: Run, site: Site) -> None:
    """Without that tag, neither the arbiter nor the fallback may move the IP."""
    for number in itertools.count(1):
        was_killed = run_and_kill_after(number, lambda: run(*site.replace))
        assert site.cluster.id in str(site.describe(site.cluster.address.ip).get("Tags"))
        assert run(*site.replace).status == ExitCode.OK
        assert (site.find(site.new), site.describe(site.old).get("Tags", [])) == ("n1", [])
        if not was_killed:
            break
        site.old, site.new = site.new, site.old
        check(site, "eip")


def test_older_scan_of_the_periodic_check_does_not_undo_a_change(
    run: Run, pair: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    reader: Any = pair.reconciler.reconciler.ec2
    old, scan = [reader.scan_tags()], reader.scan_tags
    assert run(*remove(pair)).status == ExitCode.OK
    monkeypatch.setattr(reader, "scan_tags", lambda *ids: old.pop() if old else scan(*ids))
    check(pair, "eip")
    assert (list(pair.cluster.snapshot.addresses), pair.reconciler.problems) == (["eip"], "")


def test_recovered_ip_is_served_and_ok_when_join_ends(run: Run, site: Site) -> None:
    site.release()
    check(site, "eip")
    assert "was released" in site.reconciler.problems
    site.recover()
    state, now_ms = site.cluster.snapshot, site.cluster.local.now_ms
    leased = state.addresses["eip"].with_decision(deadline_ms=now_ms + 10_000)
    site.cluster.local.arbiter.store.write(state, state.with_addresses(leased))
    result = run("join", site.cluster.id, "-y")
    assert (result.status, "Waiting" in result.err) == (ExitCode.OK, False)
    assert (site.find(site.old), site.reconciler.problems) == ("n1", "")


def test_old_stack_and_old_settings_are_refused_before_a_removal(
    run: Run, pair: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    since, find_status = pair.cluster.aws.journal.now(), ControlPlane.find_status
    pair.cluster.local.deliver(replace(pair.cluster.stands_by("n2"), resources={}))
    assert "The agent on n2 has outdated settings" in run(*remove(pair)).err
    monkeypatch.setattr(
        ControlPlane,
        "find_status",
        lambda *args: {k: v for k, v in find_status(*args).items() if k != "removed_resources"},
    )
    assert "Upgrade the stack first" in run(*remove(pair)).err
    assert list_writes(pair.cluster.aws, since) == []


def test_sync_with_or_fail_fails_until_the_new_ip_has_its_tags(site: Site) -> None:
    request = {"action": "sync", "cluster": site.cluster.id, "replaces": site.old, "or_fail": True}
    with pytest.raises(ReplacementError, match=site.old):
        site.cluster.local.dispatch(request, sleep=site.cluster.local.wait)
    check(site, "eip")
    site.tag(site.new, cluster=site.cluster.id, replaces=site.old)
    for _ in range(2):
        assert site.cluster.local.dispatch(request)["applied"] == {site.new: "eip"}
    assert site.find(site.new) == "n1"


def test_sync_with_or_fail_fails_if_the_table_rejects_the_switch(site: Site) -> None:
    cluster = site.cluster
    request = {"action": "sync", "cluster": cluster.id, "replaces": site.old, "or_fail": True}
    site.tag(site.new, cluster=cluster.id, replaces=site.old)
    cluster.aws.faults.set(
        "error", service="dynamodb", operation="UpdateItem", code="Broken", status=400
    )
    with pytest.raises(ReplacementError, match="Broken"):
        cluster.local.dispatch(request, sleep=cluster.local.wait)
    cluster.aws.faults.clear()
    assert cluster.local.dispatch(request, sleep=cluster.local.wait)["applied"] == {site.new: "eip"}


def test_sync_replaces_two_ips_at_once(pair: Site) -> None:
    """While either pair of IPs has duplicate tags, the arbiter applies no tag at all."""
    cluster, old = pair.cluster, {"eip": pair.old, "eip2": pair.new}
    new = {}
    for index, (resource, ip) in enumerate(old.items()):
        tags = {"cluster": cluster.id, "resource": resource, "private-ip-index": str(index)}
        tags = {f"eip-arbiter:{key}": value for key, value in {**tags, "replaces": ip}.items()}
        new[seeding.allocate_address(cluster.aws, tags)[1]] = resource
    request = {
        "action": "sync",
        "cluster": cluster.id,
        "replaces": ",".join(old.values()),
        "or_fail": True,
    }
    assert cluster.local.dispatch(request, sleep=cluster.local.wait)["applied"] == new


def test_dry_runs_change_nothing(run: Run, pair: Site, web: Cluster) -> None:
    aws, before = pair.cluster.aws, pair.cluster.snapshot
    spare = ec2(web).allocate_address(Domain="vpc")["PublicIp"]
    since = aws.journal.now()
    commands = join_args(web), replace(pair, new=spare).replace, remove(pair)
    for command in (*commands, remove(pair, "--state-only")):
        words = [word for word in command if word not in ("-y", "--yes")]
        result = run(*words, "--dry-run", "--json")
        assert (result.status, bool(result.response["changes"])) == (ExitCode.OK, True)
    calls = aws.journal.calls(since=since, principal="operator")
    assert [call for call in calls if call.operation.startswith(("Put", "Send"))] == []
    assert (list_writes(aws, since), pair.cluster.snapshot) == ([], before)


def test_install_command_is_only_for_agents_that_differ(run: Run, site: Site) -> None:
    cluster, replacement = site.cluster, (*site.replace, "--json")
    assert run(*replacement).response["line"] == ""
    assert len(run(*replacement, "--paste").response["by_hand"]) == 2
    assert len(run("join", cluster.id, "-y", "--json").response["by_hand"]) == 2
    named = run(*replacement, f"--node={cluster.instance('n2')}").response["by_hand"]
    assert named == [cluster.instance("n2")], "its agent might still use another stack's table"
    changes: list[Any] = [{"agent_version": "0.9.0"}, {"resources": {}}, {"has_fallback": True}]
    for change in changes:
        cluster.local.deliver(replace(following(cluster.stands_by("n2"), "eip"), **change))
        assert run(*replacement).response["by_hand"] == [cluster.instance("n2")]
    check(site, "eip")
    cluster.local.wait(120)
    assert run(*replacement).response["by_hand"] == []
    site.untag(site.new)
    repair = run("join", cluster.id, "-y", "--json")
    assert len(repair.response["by_hand"]) == 2, "a silent agent might need a repair"


def test_join_waits_for_the_first_report_which_lists_the_cluster(
    run: Run,
    web: Cluster,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(waiting, "wait_for_agents", wait_for_agents)
    monkeypatch.setattr(waiting, "TIMEOUT_SECONDS", 0)
    web.aws.ssm.shells[web.instance("n1")] = lambda _: subprocess.CompletedProcess("", 0, "", "")
    result = run(*join_args(web))
    assert (result.status, "has not reported" in result.err) == (ExitCode.TIMEOUT, True)
    report = replace(following(web.runs("n1"), "eip"), has_fallback=True)
    web.local.deliver(replace(report, fallback_error="UnauthorizedOperation"))
    result = run(*join_args(web))
    assert (result.status, "does not work on n1 yet" in result.err) == (ExitCode.TIMEOUT, True)
    web.local.deliver(replace(following(web.runs("n1"), "eip"), has_fallback=True))
    assert run(*join_args(web)).status == ExitCode.OK
    listed = web.local.dispatch({"action": "list", "limit": 10_000})["clusters"]
    assert web.id in [each["cluster"] for each in listed]


def test_release_before_the_first_check_is_alerted(run: Run, cluster: Cluster) -> None:
    with cluster.local.use_memory_store():
        site = build_site(run, cluster)
        site.release()
        for _ in range(3):
            site.reconciler.run_after_reports(
                cluster.runs("n1", public_ips=()), cluster.stands_by("n2")
            )
        assert "was released" in str(site.reconciler.mailer.emails)
