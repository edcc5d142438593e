"""A cluster gets another Elastic IP only if an operator has named the IP that it replaces."""

# ruff: noqa: F811 - the parameters are imported fixtures

from __future__ import annotations

from typing import Any

import pytest
from eip_arbiter_cli.client.control_plane import ControlPlane
from eip_arbiter_cli.client.errors import CommandError, ExitCode
from eip_arbiter_cli.join import plan as join_plan
from eip_arbiter_cli.provision import waiting
from eip_arbiter_cli.provision.account import Account
from eip_arbiter_cli.terminal.options import Context

from tests.support.arbiter.maintenance_mode import move_manually_to_n2
from tests.support.cli.onboarding import (
    ec2,
    fake_installer,  # noqa: F401
)
from tests.support.cli.replace_ip import Site, assert_refused, build_site, site, use_local_api  # noqa: F401
from tests.support.cli_fixtures import Run
from tests.support.stack_fixtures import NewCluster

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("use_local_api")]


@pytest.mark.parametrize("is_released", [False, True])
def test_new_ip_is_used_and_fails_over(run: Run, site: Site, is_released: bool) -> None:
    if is_released:
        site.release()
    result = run(*site.replace)
    assert result.status == ExitCode.OK
    assert f"and no longer {site.old}" in result.err
    assert "was released" not in result.err
    assert "The fallback is off" in result.err, "the cluster must keep its choice"
    site.reconcile()
    assert (site.find(site.new), site.reconciler.problems) == ("n1", "")
    assert site.reconciler.mailer.emails == []
    site.fail_over()
    assert site.find(site.new) == "n2"


def test_new_ip_goes_to_the_active_node_if_both_nodes_run_the_service(run: Run, site: Site) -> None:
    assert run(*site.replace).status == ExitCode.OK
    older = site.cluster.runs("n2", for_ms=3_600_000, public_ips=())
    site.reconciler.run_after_reports(site.cluster.runs("n1"), older)
    assert (site.find(site.old), site.find(site.new)) == (None, "n1")


def test_ip_can_be_changed_back_and_forth(run: Run, site: Site) -> None:
    for _ in range(3):
        assert run(*site.replace).status == ExitCode.OK
        site.reconcile()
        assert (site.find(site.old), site.find(site.new)) == (None, "n1")
        assert site.reconciler.problems == ""
        site.old, site.new = site.new, site.old


def test_old_ip_on_a_standby_node_is_a_problem_until_it_is_disassociated(
    run: Run, site: Site
) -> None:
    assert run(*site.replace).status == ExitCode.OK
    site.reconcile()
    association = ec2(site.cluster).associate_address(
        AllocationId=site.describe(site.old)["AllocationId"], InstanceId=site.cluster.instance("n2")
    )
    site.reconcile()
    assert f"n2 would lose its own Elastic IP {site.old}" in site.reconciler.problems
    ec2(site.cluster).disassociate_address(AssociationId=association["AssociationId"])
    site.reconcile()
    assert site.reconciler.problems == ""


def test_allocation_ids_can_name_both_ips(run: Run, site: Site) -> None:
    new, old = (site.describe(ip)["AllocationId"] for ip in (site.new, site.old))
    assert run("join", site.cluster.id, f"--address={new}", f"--replace={old}", "-y").status == 0
    site.reconcile()
    assert site.find(site.new) == "n1"


def test_fallback_may_use_the_old_ip_only_until_the_cutover(
    run: Run, site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    ids, policies = [site.describe(ip)["AllocationId"] for ip in (site.old, site.new)], []
    wait_for_tags = waiting.wait_for_tags

    def read_policy_and_wait(*arguments: Any, **options: Any) -> None:
        policies.append(site.read_fallback_policy())
        wait_for_tags(*arguments, **options)

    monkeypatch.setattr(waiting, "wait_for_tags", read_policy_and_wait)
    assert run(*site.replace, "--fallback").status == ExitCode.OK
    assert [each in policies[0] for each in ids] == [True, True]
    assert [each in site.read_fallback_policy() for each in ids] == [False, True]
    assert run("join", site.cluster.id, "--dry-run", "--json").response["changes"] == []


def test_no_message_blames_only_a_node_before_the_next_check(run: Run, site: Site) -> None:
    site.untag(site.old)
    site.tag(site.new, cluster=site.cluster.id, replaces=site.old)
    site.cluster.aws.faults.set(
        "error", operation="AssociateAddress", code="UnauthorizedOperation", status=403
    )
    assert "may be missing" not in run("doctor", site.cluster.id, "--json").out
    assert f"may be missing on {site.old}, " in run("status", site.cluster.id, "--json").out
    assert "`join --replace` was interrupted" in run("join", site.cluster.id, "-y").err


def test_old_stack_is_refused(run: Run, site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    find_status = ControlPlane.find_status

    def find_old_status(control_plane: ControlPlane, cluster: str) -> Any:
        status = find_status(control_plane, cluster)
        return {key: value for key, value in status.items() if key != "removed_resources"}

    monkeypatch.setattr(ControlPlane, "find_status", find_old_status)
    assert_refused(run, site, "Upgrade the stack first")


def test_pending_request_is_refused_until_it_is_canceled(run: Run, site: Site) -> None:
    request = "failover", site.cluster.id, "--to=n2", "--force", "--no-wait", "-y"
    assert run(*request).status == ExitCode.OK
    cancel = "cancel", site.cluster.id, "--resource", "eip"
    assert_refused(run, site, " ".join(cancel))
    assert run(*cancel, "-y").status == ExitCode.OK
    assert run(*site.replace).status == ExitCode.OK


def test_trial_is_refused_and_its_tags_leave_the_move_to_awseip(run: Run, site: Site) -> None:
    trial = {"externally_managed": ("eip",)}
    site.cluster.local.deliver(site.cluster.runs("n1", **trial))
    assert_refused(run, site, "In a trial")
    site.untag(site.old)
    site.tag(site.new, cluster=site.cluster.id, replaces=site.old)
    reports = site.cluster.runs("n1", **trial), site.cluster.stands_by("n2", **trial)
    site.reconciler.run_after_reports(*reports)
    assert (site.cluster.address.ip, site.find(site.old)) == (site.new, "n1")


def test_join_refuses_if_ec2_does_not_show_the_ip(
    run: Run, site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(join_plan, "_NEW_IP_SECONDS", 0)
    site.release()
    result = run("join", site.cluster.id, "--fallback", "-y")
    assert result.status == ExitCode.REFUSED
    assert f"EC2 does not show the Elastic IP {site.old}, so it was released" in result.err


def test_join_waits_until_ec2_shows_a_recovered_ip(
    run: Run, site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.release()
    site.recover()
    find, late = Account.find_elastic_ips, [{}, {}]
    monkeypatch.setattr(Account, "find_elastic_ips", lambda a: late.pop() if late else find(a))
    assert run("join", site.cluster.id, "-y").status == ExitCode.OK
    assert site.find(site.old) == "n1"


def test_wrong_index_tag_of_a_recovered_ip_is_named_and_corrected(run: Run, site: Site) -> None:
    site.release()
    site.recover()
    site.tag(site.old, cluster=site.cluster.id, private_ip_index="1")
    site.reconcile()
    assert f"{site.old} needs the tag eip-arbiter:private-ip-index=0" in site.reconciler.problems
    assert run("join", site.cluster.id, "-y").status == ExitCode.OK
    assert (site.find(site.old), site.reconciler.problems) == ("n1", "")


def test_cluster_with_a_released_ip_can_leave(run: Run, site: Site) -> None:
    site.release()
    site.cluster.local.wait(300)
    assert run("leave", site.cluster.id, "-y", "--allow-no-failover").status == ExitCode.OK


def test_ip_in_use_cannot_follow_another_service(run: Run, site: Site) -> None:
    result = run("join", site.cluster.id, f"--address={site.old}", "--resource=other", "-y")
    assert (result.status, "of its running service" in result.err) == (ExitCode.REFUSED, True)
    site.reconcile()
    assert site.reconciler.problems == ""


def read_prompt(run: Run, shell: pytest.MonkeyPatch, site: Site) -> str:
    """Run and confirm a plain `join`, and return its prompt."""
    prompts = []
    with shell.context() as patch:
        patch.setattr(Context, "confirm", lambda _context, prompt, **_: prompts.append(prompt))
        assert run("join", site.cluster.id).status == ExitCode.OK
    return str(prompts[0])


@pytest.mark.parametrize("is_in_use", [False, True])
def test_recovered_ip_needs_only_join(
    run: Run, shell: pytest.MonkeyPatch, site: Site, is_in_use: bool
) -> None:
    site.release()
    site.recover()
    if is_in_use:
        ec2(site.cluster).associate_address(
            AllocationId=site.describe(site.old)["AllocationId"],
            InstanceId=site.cluster.instance("n2"),
        )
    assert read_prompt(run, shell, site) == "Proceed?"
    site.reconcile()
    assert (site.find(site.old), site.reconciler.problems) == ("n1", "")
    assert read_prompt(run, shell, site) == "Proceed? No address will move."
    site.fail_over()
    assert site.find(site.old) == "n2"


@pytest.mark.parametrize(
    ("is_old_tagged", "tags"),
    [
        (True, {"replaces": "OLD"}),
        (True, {"replaces": "OLD", "private_ip_index": "1"}),
        (False, {}),
        (False, {"replaces": "203.0.113.250"}),
        (False, {"replaces": "OLD", "private_ip_index": "1"}),
        (False, {"replaces": "OLD", "resource": "typo"}),
        (False, {"replaces": "OLD", "stack": "other"}),
    ],
)
def test_other_tags_move_nothing(site: Site, is_old_tagged: bool, tags: dict[str, str]) -> None:
    if not is_old_tagged:
        site.untag(site.old)
    values = {key: value.replace("OLD", site.old) for key, value in tags.items()}
    site.tag(site.new, cluster=site.cluster.id, **values)
    site.reconcile()
    assert (site.find(site.old), site.find(site.new)) == ("n1", None)
    assert site.cluster.address.ip == site.old
    assert "A tag needs attention" in site.reconciler.problems


def test_ip_that_keeps_its_cluster_tag_is_not_replaced_despite_an_invalid_tag(site: Site) -> None:
    """With valid tags, the two IPs would already be rejected as duplicates."""
    site.tag(site.old, private_ip_index="typo")
    site.tag(site.new, cluster=site.cluster.id, replaces=site.old)
    site.reconcile()
    assert (site.cluster.address.ip, site.find(site.new)) == (site.old, None)


def test_ip_of_another_cluster_is_not_taken(run: Run, site: Site, new_cluster: NewCluster) -> None:
    other = new_cluster()
    other.world.associate("n1")
    site.new = other.public_ip
    assert f"belongs to cluster {other.id}" in run(*site.replace).err
    site.tag(site.new, cluster=site.cluster.id, replaces=site.old)
    assert "is in use on" in run(*site.replace).err
    site.untag(site.old)
    site.reconcile()
    assert (site.cluster.address.ip, other.world.holder()) == (site.old, "n1")


def test_mistaken_options_change_nothing(run: Run, site: Site, new_cluster: NewCluster) -> None:
    join, other = ("join", site.cluster.id, "-y"), new_cluster().public_ip
    assert "--replace OLD-IP" in run(*join, f"--address={site.new}").err
    assert (
        "must be an Elastic IP of" in run(*join, f"--address={site.new}", f"--replace={other}").err
    )
    for address in ((), (f"--address={site.old}",), ("--address=10.99.0.10",)):
        assert run(*join, *address, f"--replace={site.old}").status == ExitCode.USAGE
    site.reconcile()
    assert site.reconciler.problems == ""


@pytest.fixture
def interrupted(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the first call that removes a tag fail."""
    call = Account.call

    def fail_once(account: Account, service: str, operation: str, **params: Any) -> Any:
        if operation == "delete_tags":
            monkeypatch.setattr(Account, "call", call)
            raise CommandError("interrupted", ExitCode.UNREACHABLE)
        return call(account, service, operation, **params)

    monkeypatch.setattr(Account, "call", fail_once)


@pytest.mark.usefixtures("interrupted")
def test_interrupted_command_keeps_failover_and_can_be_repeated(run: Run, site: Site) -> None:
    assert run(*site.replace).status == ExitCode.UNREACHABLE
    site.reconcile()
    site.fail_over()
    assert (site.find(site.old), site.find(site.new)) == (None, "n2")
    for _ in range(2):
        assert run(*site.replace).status == ExitCode.OK
    site.reconciler.run_after_reports(site.cluster.stands_by("n1"), site.cluster.runs("n2"))
    assert site.find(site.new) == "n2"
    assert run(*site.replace).status == ExitCode.OK, "the installation can be interrupted too"


def test_one_of_two_ips_keeps_its_private_ip(run: Run, new_cluster: NewCluster) -> None:
    site = build_site(run, new_cluster(resources=("first", "eip")))
    first = site.cluster.world.addresses["first"].public_ip
    private_ip = site.describe(site.old)["PrivateIpAddress"]
    association = site.describe(first)["AssociationId"]
    swap = run("join", site.cluster.id, f"--address={first}", f"--replace={site.old}", "-y")
    assert swap.status == ExitCode.REFUSED
    assert run(*site.replace).status == ExitCode.OK
    site.reconcile()
    assert site.describe(site.new)["PrivateIpAddress"] == private_ip
    assert site.describe(first)["AssociationId"] == association
    assert {each.ip for each in site.cluster.snapshot.addresses.values()} == {first, site.new}


@pytest.mark.parametrize("node", ["n1", "n2"])
def test_own_elastic_ip_of_a_node_is_refused(run: Run, site: Site, node: str) -> None:
    instance = site.cluster.world.nodes[node]
    private_ip = f"{instance.private_ip.rpartition('.')[0]}.222"
    ec2(site.cluster).assign_private_ip_addresses(
        NetworkInterfaceId=instance.interface_id, PrivateIpAddresses=[private_ip]
    )
    ec2(site.cluster).associate_address(
        AllocationId=site.describe(site.new)["AllocationId"],
        NetworkInterfaceId=instance.interface_id,
        PrivateIpAddress=private_ip if node == "n1" else instance.private_ip,
    )
    assert_refused(run, site, "is in use on")


def test_ip_that_an_operator_has_put_in_place_of_a_released_one_is_accepted(
    run: Run, site: Site
) -> None:
    site.release()
    ec2(site.cluster).associate_address(
        AllocationId=site.describe(site.new)["AllocationId"], InstanceId=site.cluster.instance("n1")
    )
    assert run(*site.replace).status == ExitCode.OK
    site.reconcile()
    assert (site.find(site.new), site.reconciler.problems) == ("n1", "")


def test_change_after_a_manual_move_in_maintenance_mode_is_refused(run: Run, site: Site) -> None:
    move_manually_to_n2(site.cluster, site.cluster.local)
    assert_refused(run, site, "not on the active node")


def test_recovered_ip_stays_on_an_instance_outside_the_cluster(
    run: Run, site: Site, new_cluster: NewCluster
) -> None:
    site.release()
    site.recover()
    stranger = new_cluster().instance("n1")
    allocation_id = site.describe(site.old)["AllocationId"]
    ec2(site.cluster).associate_address(AllocationId=allocation_id, InstanceId=stranger)
    result = run("join", site.cluster.id, "-y")
    site.tag(site.old, cluster=site.cluster.id)  # As Terraform would.
    site.reconcile()
    assert site.describe(site.old)["InstanceId"] == stranger
    assert (result.status, "is in use on" in result.err) == (ExitCode.REFUSED, True)
    ec2(site.cluster).disassociate_address(AssociationId=site.describe(site.old)["AssociationId"])
    site.reconcile()
    assert site.find(site.old) == "n1"


def test_new_ip_fails_over_before_the_next_check(run: Run, site: Site) -> None:
    assert run(*site.replace).status == ExitCode.OK
    assert site.cluster.address.ip == site.new
    site.fail_over()
    assert site.find(site.new) == "n2"
