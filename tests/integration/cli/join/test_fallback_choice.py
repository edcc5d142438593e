"""No later command undoes --no-fallback, or restores the permission of a removed node."""

from __future__ import annotations

import json

import pytest
from eip_arbiter_cli.client.errors import ExitCode

from tests.support.cli.change_ips import check, pair
from tests.support.cli.fallback import read_policies
from tests.support.cli.lost_tags import join_web
from tests.support.cli.onboarding import ec2, fake_installer, join_args, web
from tests.support.cli.replace_ip import Site, use_local_api
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.stack_fixtures import NewCluster

pytestmark = pytest.mark.slow

__all__ = ["fake_installer", "pair", "use_local_api", "web"]


@pytest.mark.usefixtures("use_local_api")
@pytest.mark.parametrize("command", ["replace", "remove-ip", "remove-node"])
def test_other_command_does_not_restore_the_policy(run: Run, pair: Site, command: str) -> None:
    cluster, name = pair.cluster, pair.cluster.id
    assert run("join", name, "--no-fallback", "-y").status == ExitCode.OK
    check(pair, "eip", "eip2")
    spare = ec2(cluster).allocate_address(Domain="vpc")["PublicIp"]
    arguments = {
        "replace": ("join", name, f"--address={spare}", f"--replace={pair.old}"),
        "remove-ip": ("remove-ip", name, pair.new),
        "remove-node": ("remove-node", name, "n2"),
    }
    result = run(*arguments[command], "-y")
    assert (result.status, read_policies(cluster)) == (ExitCode.OK, {}), result.err


def test_old_policy_on_the_role_of_a_new_node_does_not_enable_the_fallback(
    run: Run, web: Cluster, new_cluster: NewCluster
) -> None:
    """`remove-node` cannot find the role of a terminated node, so that role keeps its policy."""
    joined = join_web(run, web).start()
    ((name, policy),) = read_policies(web).items()
    other, role = new_cluster(1), f"former-role-of-{web.id}"
    other.world.make_unmanaged(role)
    web.aws.client("iam", "lab").put_role_policy(
        RoleName=role, PolicyName=name, PolicyDocument=json.dumps(policy)
    )
    joined.join("--no-fallback")
    joined.report_fields["has_fallback"] = False
    joined.send_reports()
    assert joined.join("--node", other.instance("n1"))["settings"]["fallback"] == "off"
    assert (read_policies(web), read_policies(web, role)) == ({}, {})


@pytest.mark.parametrize("options", [(), ("--state-only",)])
def test_plain_join_does_not_authorize_a_removed_node(
    run: Run, web: Cluster, options: tuple[str, ...]
) -> None:
    join_web(run, web).start()
    assert run("remove-node", web.id, "n2", "-y", *options).status == ExitCode.OK
    before = read_policies(web)
    result = run("join", web.id, "-y")
    assert result.status == (ExitCode.REFUSED if options else ExitCode.OK)
    assert read_policies(web) == before
    assert (web.instance("n2") in str(before)) == bool(options)


def test_join_that_restores_a_lost_tag_does_not_enable_the_fallback(run: Run, web: Cluster) -> None:
    assert run(*join_args(web), "--no-fallback").status == ExitCode.OK
    ec2(web).delete_tags(
        Resources=[web.world.addresses["eip"].allocation_id], Tags=[{"Key": "eip-arbiter:cluster"}]
    )
    assert (run(*join_args(web)).status, read_policies(web)) == (ExitCode.OK, {})
