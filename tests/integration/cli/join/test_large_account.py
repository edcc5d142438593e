"""The CLI stays within EC2's limits on requests, makes few of them, and waits for a new bucket."""

from __future__ import annotations

import pytest
from botocore.exceptions import ClientError
from eip_arbiter_cli.client.errors import ExitCode
from eip_arbiter_cli.provision.account import Account

from tests.support.cli.onboarding import (
    fake_installer,  # noqa: F401
    join_args,
    list_writes,
    mixed,  # noqa: F401
    read_setup,
    web,  # noqa: F401
)
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster

pytestmark = pytest.mark.slow


def test_join_and_leave_page_through_the_interfaces(run: Run, web: Cluster) -> None:  # noqa: F811
    with pytest.raises(ClientError, match="OperationNotPermitted"):
        web.aws.client("ec2").describe_network_interfaces()
    assert run(*join_args(web)).status == ExitCode.OK
    assert run("leave", web.id, "-y").status == ExitCode.OK
    assert read_setup(web) == {}


def test_lookup_of_many_instances_stays_within_the_filter_limit(
    run: Run,
    web: Cluster,  # noqa: F811
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """`leave` looks up the terminated nodes of all clusters together with those that exist."""
    terminated = [f"i-{number:x}{number:015x}"[:19] for number in range(450)]
    with pytest.raises(ClientError, match="FilterLimitExceeded"):
        web.aws.client("ec2").describe_instances(
            Filters=[{"Name": "instance-id", "Values": terminated[:201]}]
        )
    find, found = Account.find_instances_by_id, []

    def find_with_terminated(account, instance_ids):
        instances = find(account, {*instance_ids, *terminated})
        found.append(sorted(each["InstanceId"] for each in instances))
        return instances

    monkeypatch.setattr(Account, "find_instances_by_id", find_with_terminated)
    assert run(*join_args(web)).status == ExitCode.OK
    assert sorted([web.instance("n1"), web.instance("n2")]) in found


def test_join_reads_the_vpc_endpoints_once_for_all_nodes(run: Run, web: Cluster) -> None:  # noqa: F811
    since = web.aws.journal.now()
    assert run(*join_args(web)).status == ExitCode.OK
    assert len(web.aws.journal.calls(since=since, operation="DescribeVpcEndpoints")) == 1


def test_leave_untags_each_kind_of_object_with_one_call(run: Run, mixed: Cluster) -> None:  # noqa: F811
    assert run(*join_args(mixed)).status == ExitCode.OK
    since = mixed.aws.journal.now()
    assert run("leave", mixed.id, "-y").status == ExitCode.OK
    assert read_setup(mixed) == {}
    kinds = ("Elastic IP", "route tables", "interfaces", "instances")
    assert list_writes(mixed.aws, since).count("DeleteTags") == len(kinds)


def test_join_waits_until_s3_shows_the_new_bucket(run: Run, web: Cluster) -> None:  # noqa: F811
    since = web.aws.journal.now()
    assert run(*join_args(web)).status == ExitCode.OK
    calls = web.aws.journal.calls(since=since, service="s3")
    outcomes = [call.outcome for call in calls if call.operation == "PutObject"]
    assert outcomes == ["NoSuchBucket", "ok"]
