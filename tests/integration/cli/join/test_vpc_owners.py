"""The owner of the route tables, and not the stack's `RouteTablesRole`, decides who tags them."""

# ruff: noqa: F811 - the tests' parameters are the imported fixtures

from __future__ import annotations

import json
import runpy
import shlex
import subprocess

import pytest
from eip_arbiter_cli.client.errors import ExitCode

from tests.support.cli.onboarding import (
    VIP,
    expected_setup,
    fake_installer,  # noqa: F401
    join_args,
    list_writes,
    mixed,  # noqa: F401
    read_setup,
    register_nodes,
    web,  # noqa: F401
)
from tests.support.tagged_cluster import ROLE_SCRIPT
from tools.lab.emulator.shared_vpcs import OWNER, OWNER_ID, OWNER_ROLE

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def stack_with_role(aws, monkeypatch):
    monkeypatch.setitem(aws.stack.outputs, "RouteTablesRole", OWNER_ROLE)


def test_join_and_leave_change_the_tags_in_the_own_vpc(run, mixed):
    result = run(*join_args(mixed, "--fallback"))
    assert result.status == ExitCode.OK, result.err
    assert (read_setup(mixed), result.response["settings"]["fallback"]) == (
        expected_setup(mixed),
        "on",
    )
    assert "Another account" not in result.err
    result = run("leave", mixed.id, "-y")
    assert (read_setup(mixed), "VPC's owner" in result.err) == ({}, False)


def test_join_and_leave_refer_to_the_owner_of_a_shared_vpc(run, mixed):
    mixed.world.share_vpc()
    result = run(*join_args(mixed))
    assert (result.status, "table0" in read_setup(mixed)) == (ExitCode.OK, False)
    words = shlex.split(result.err.partition("Run: aws ec2 create-tags")[2].splitlines()[0])
    pairs = (word.removeprefix("Key=").split(",Value=") for word in words if "Key=" in word)
    mixed.aws.client("ec2", OWNER).create_tags(
        Resources=[word for word in words if word.startswith("rtb-")],
        Tags=[{"Key": key, "Value": value} for key, value in pairs],
    )
    assert read_setup(mixed) == expected_setup(mixed)
    result = run("leave", mixed.id, "-y")
    assert (result.status, "VPC's owner" in result.err) == (ExitCode.OK, True)
    assert read_setup(mixed).keys() == {"table0", "table1", "table2"}


@pytest.mark.parametrize("role", ["", "arn:aws:iam::777788889999:role/routes"])
def test_join_refuses_a_shared_vpc_without_a_role_of_its_owner(run, mixed, monkeypatch, role):
    monkeypatch.setitem(mixed.aws.stack.outputs, "RouteTablesRole", role)
    mixed.world.share_vpc()
    since = mixed.aws.journal.now()
    result = run(*join_args(mixed))
    assert (result.status, list_writes(mixed.aws, since)) == (ExitCode.REFUSED, [])
    assert OWNER_ID in result.err


@pytest.mark.parametrize("is_shared", [False, True])
def test_remove_ip_untags_only_the_own_tables(run, mixed, monkeypatch, is_shared):
    monkeypatch.setattr("eip_arbiter_cli.remove.ip._check_agents", lambda *_: None)
    assert run(*join_args(mixed)).status == ExitCode.OK
    register_nodes(mixed)
    if is_shared:
        mixed.world.share_vpc()
    result = run("remove-ip", mixed.id, VIP, "--dry-run")
    assert result.status == (ExitCode.REFUSED if is_shared else ExitCode.OK), result.err
    assert ("remove tags from rtb-" in result.err) is not is_shared


@pytest.mark.parametrize(
    ("name", "is_shared", "resources"),
    [("mixed", False, "eip vip"), ("web", True, "eip"), ("mixed", True, None)],
)
def test_ansible_role_never_omits_an_overlay_ip_whose_tags_are_hidden(
    run, request, monkeypatch, capsys, *, name, is_shared, resources
):
    cluster = request.getfixturevalue(name)
    assert run(*join_args(cluster)).status == ExitCode.OK
    if is_shared:
        cluster.world.share_vpc()

    def call_aws(command, **_):
        service, operation, *arguments = command[1:]
        arguments = [each for each in arguments if not each.startswith(("--output", "--region"))]
        if arguments[0] == "--filters":
            pairs = (each.removeprefix("Name=").split(",Values=") for each in arguments[1:])
            params = {"Filters": [{"Name": key, "Values": [value]} for key, value in pairs]}
        else:
            option, value = "=".join(arguments).split("=")
            params = {option.title().replace("-", ""): value}
        method = getattr(cluster.aws.client(service), operation.replace("-", "_"))
        return json.dumps(method(**params), default=str)

    monkeypatch.setattr(subprocess, "check_output", call_aws)
    main, arguments = runpy.run_path(str(ROLE_SCRIPT))["main"], ("eip-arbiter", cluster.id, "")
    if resources is None:
        with pytest.raises(SystemExit, match="eip_agent_settings"):
            main(*arguments, "{}")
    main(*arguments, "{}" if resources else '{"resources": "eip vip"}')
    assert json.loads(capsys.readouterr().out)["resources"] == (resources or "eip vip")
