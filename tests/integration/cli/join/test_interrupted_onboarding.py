"""Kills a command after each of its AWS calls, and checks that a rerun completes."""

from __future__ import annotations

import itertools
from functools import partial

import pytest
from eip_arbiter_cli.client.errors import ExitCode

from tests.support.cli.fallback import expected_policies, read_policies
from tests.support.cli.interrupted_onboarding import run_and_kill_after
from tests.support.cli.onboarding import (
    BUCKET,
    assert_installers_expire,
    ec2,
    expected_setup,
    fake_installer,
    join_and_settle,
    join_args,
    list_moves,
    mixed,
    read_setup,
    reset_setup,
    run_on_node,
    stop_agents,
)
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.stack_fixtures import NewCluster

pytestmark = pytest.mark.nightly

__all__ = ["fake_installer", "mixed"]


@pytest.mark.timeout(300)
def test_join_can_be_rerun_after_being_killed_at_any_step(run: Run, mixed: Cluster) -> None:
    aws, since = mixed.aws, mixed.aws.journal.now()
    aws.ssm.shells |= dict.fromkeys(map(mixed.instance, mixed.world.nodes), run_on_node)
    n2_interface = {"NetworkInterfaceId": mixed.world.nodes["n2"].interface_id}
    for number in itertools.count(1):
        if not run_and_kill_after(number, lambda: run(*join_args(mixed))):
            break
        if BUCKET in aws.s3.buckets and aws.s3.buckets[BUCKET].objects:
            assert_installers_expire(aws)
        assert len(run(*join_args(mixed)).response["installed"]) == 2
        assert read_setup(mixed) == expected_setup(mixed)
        assert_installers_expire(aws)
        del aws.s3.buckets[BUCKET]
        assert run("leave", mixed.id, "--yes").status == ExitCode.OK
        ec2(mixed).modify_network_interface_attribute(
            **n2_interface, SourceDestCheck={"Value": True}
        )
    assert number == 16, "2 requests, policy, 6 tags, source/dest. check, 3 S3 calls, 2 commands"
    assert list_moves(aws, since) == []


@pytest.mark.timeout(300)
def test_leave_can_be_rerun_after_being_killed_at_any_step(run: Run, mixed: Cluster) -> None:
    since = mixed.aws.journal.now()
    for number in itertools.count(1):
        run(*join_args(mixed))
        # Ten minutes pass in each iteration, but all reports must be in the past.
        stop_agents(mixed, "n1", "n2", minutes_ago=10 * (20 - number))
        was_killed = run_and_kill_after(number, lambda: run("leave", mixed.id, "--yes"))
        assert run("leave", mixed.id, "--yes").status == ExitCode.OK
        assert (read_setup(mixed), mixed.snapshot.is_empty) == ({}, True)
        if not was_killed:
            break
    assert number == 10, "4 requests, the Elastic IP, tables, policy, interfaces, instances"
    assert list_moves(mixed.aws, since) == []


@pytest.mark.timeout(300)
@pytest.mark.parametrize("is_terminated", [False, True])
def test_remove_node_can_be_rerun_after_being_killed_at_any_step(
    run: Run, new_cluster: NewCluster, is_terminated: bool
) -> None:
    for number in itertools.count(1):
        web = new_cluster()
        web.world.associate("n1")
        join_and_settle(run, reset_setup(web))
        if is_terminated:
            ec2(web).terminate_instances(InstanceIds=[web.instance("n2")])
        remove = partial(run, "remove-node", web.id, "n2", "--yes")
        was_killed = run_and_kill_after(number, remove)
        assert remove().status == ExitCode.OK
        assert read_policies(web) == expected_policies(web, "n1")
        assert is_terminated or set(read_setup(web)) == {"n1", "n1-interface", "eip", "policy"}
        assert set(web.snapshot.nodes) == {web.instance("n1")}
        if not was_killed:
            break
    assert number > 3
