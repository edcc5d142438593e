"""A pasted value works like the clean one, or the error names its cause."""

from __future__ import annotations

import time
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

import click
import pytest
from eip_arbiter_cli.client.errors import ExitCode
from eip_arbiter_cli.commands import cli
from eip_arbiter_cli.terminal.output import format_time

from tests.support.cli.change_ips import pair
from tests.support.cli.healthy_cluster import make_healthy
from tests.support.cli.onboarding import VIP, fake_installer, join_args, list_writes, mixed, web
from tests.support.cli.pasted_values import time_zone  # noqa: F401
from tests.support.cli.replace_ip import Site, site, use_local_api
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster

pytestmark = pytest.mark.slow

__all__ = ["fake_installer", "mixed", "pair", "site", "use_local_api", "web"]

ARN = "arn:aws:ec2:eu-central-1:123456789012"
FORMS: dict[str, Callable[[str, str], str]] = {
    "upper case": lambda _kind, id_: id_.upper(),
    "whitespace": lambda _kind, id_: f"\ufeff\u00a0{id_}\r\n",
    "JSON": lambda _kind, id_: f'"{id_}",',
    "ARN": lambda kind, id_: f"{ARN}:{kind}/{id_}",
}


def test_join_has_the_same_plan_for_each_form(run: Run, mixed: Cluster) -> None:
    nodes, tables = [mixed.instance("n1"), mixed.instance("n2")], mixed.world.overlays["vip"].tables
    expected = run(*join_args(mixed, "--dry-run")).response
    assert expected["changes"]
    allocation_id = mixed.world.addresses["eip"].allocation_id
    for name, form in FORMS.items():
        result = run(
            *("join", f" {mixed.id} ", "--dry-run", "--json", "--resource=eip, vip"),
            *("--node", ",".join(form("instance", each) for each in nodes)),
            *("--route-table", "\t".join(form("route-table", each) for each in tables)),
            *("--address", f"{form('elastic-ip', allocation_id)} {VIP}/32"),
        )
        assert result.response == expected, name
    options = f"--address={mixed.public_ip}/32,{VIP}", f"--node={','.join(nodes)}"
    assert run("join", mixed.id, *options, "--dry-run", "--json").response == expected


@pytest.mark.parametrize(
    ("option", "cause"),
    [
        ("--node=n1", "n1 is not an instance ID"),
        ("--address=eipalloc-0123456789abcdef0", "does not exist in the stack's account"),
        ("--address=52.0.0.1/32", "52.0.0.1 is not an Elastic IP in the stack's account"),
        ("--save=/no/such/directory/agent.sh", "not a file in an existing directory"),
        ("--save=", "not a file in an existing directory"),
    ],
)
def test_join_names_the_cause_and_changes_nothing(
    run: Run, web: Cluster, option: str, cause: str
) -> None:
    since = web.aws.journal.now()
    result = run(*join_args(web, option))
    assert (cause in result.err, "--route-table" in result.err) == (True, False), result.err
    assert list_writes(web.aws, since) == []


def test_tilde_in_the_path_of_the_installer_is_expanded(
    run: Run, web: Cluster, tmp_path: Path
) -> None:
    assert run(*join_args(web, "--save=~/agent.sh")).status == ExitCode.OK
    assert (tmp_path / "agent.sh").exists()


@pytest.mark.usefixtures("use_local_api")
def test_replacement_accepts_a_prefix_length(run: Run, site: Site) -> None:
    options = f"--address={site.new}/32", f"--replace={site.old}/32 "
    assert run("join", site.cluster.id, *options, "-y").status == ExitCode.OK
    assert site.find(site.new) == "n1"


@pytest.mark.usefixtures("use_local_api")
def test_ip_to_remove_is_found_in_each_form(run: Run, pair: Site) -> None:
    allocation_id = pair.describe(pair.new)["AllocationId"]
    for text in (f" {pair.new}/32", *(f("elastic-ip", allocation_id) for f in FORMS.values())):
        result = run("remove-ip", pair.cluster.id, text, "--dry-run")
        assert f"remove {pair.new} from the arbiter" in result.err, text
        response = pair.cluster.local.query("remove-ip", pair.cluster, address=text, dry_run=True)
        assert response["message"] == f"{pair.new} (eip2) can be removed"


@pytest.mark.parametrize("form", FORMS)
def test_node_is_found_in_each_form(run: Run, cluster: Cluster, form: str) -> None:
    make_healthy(cluster)
    n1, n2 = (FORMS[form]("instance", cluster.instance(name)) for name in ("n1", "n2"))
    fields = {"cluster": f"{cluster.id}\n", "resource": " eip", "active_node": n1, "target": n2}
    assert cluster.call_api("failover", dry_run=True, **fields)["outcome"] == "would-move"
    options = "--to", n2, "--resource", "eip ", "--dry-run", "--json"
    assert run("failover", f"{cluster.id} ", *options).response["to"] == "n2"
    assert run("remove-node", cluster.id, n2, "--yes").status == ExitCode.OK
    assert list(cluster.snapshot.nodes) == [cluster.instance("n1")]


def test_zone_is_found_in_upper_case(run: Run, cluster: Cluster) -> None:
    make_healthy(cluster).local.fleet.save_cluster_ids(frozenset({cluster.id}))
    zone = f" {cluster.call_api('status')['nodes'][0]['zone'].upper()}"
    assert cluster.id in run("list", "--zone", zone).out
    assert cluster.aws.invoke("Api", {"action": "list", "zone": zone}).result["clusters"]


def test_empty_value_of_any_parameter_is_a_usage_error(run: Run, cluster: Cluster) -> None:
    since = cluster.aws.journal.now()
    for name, command in cli.commands.items():
        arguments = [each for each in command.params if isinstance(each, click.Argument)]
        for each in command.params:
            if each.name == "reason" or getattr(each, "is_flag", False):
                continue
            values = ["" if other is each else "bash" for other in arguments]
            result = run(name, *values, *(() if each in arguments else (each.opts[-1], "")))
            assert (result.status, "Invalid value" in result.err) == (2, True), (name, each.name)
    assert cluster.aws.journal.calls(since=since, principal="operator") == []


@pytest.mark.parametrize(
    ("value", "cause"), [("n1,n2", "expected one value"), ("n2\x1b[2J", "invisible character")]
)
def test_value_that_is_not_one_name_is_a_usage_error(run: Run, value: str, cause: str) -> None:
    result = run("remove-node", "web", value)
    assert (result.status, cause in result.err, "\x1b" in result.err) == (2, True, False)


def test_duration_is_accepted_as_people_and_the_cli_write_it(run: Run, cluster: Cluster) -> None:
    make_healthy(cluster)
    minutes = {"30 min": 30, " 2H ": 120, "1h30m": 90, "1.5 hours": 90, "4 days": 5760, "95 s": 2}
    for text, expected in minutes.items():
        before = time.time()
        until_ms = run("silence", cluster.id, "--for", text, "--json").response["until_ms"]
        assert before - 1 <= until_ms / 1000 - 60 * expected <= time.time() + 1, text
    for text in ("1M", "-2h", "1h30", "1,5h", "2 fortnights"):
        assert run("silence", cluster.id, "--for", text).status == ExitCode.USAGE, text
    context = cli.commands["failover"].make_context("failover", ["--timeout=5m"])
    assert context.params["timeout"] == 300
    assert cli.commands["status"].make_context("status", ["--wait=90 s"]).params["wait"] == 90


@pytest.mark.usefixtures("time_zone")
def test_end_time_is_accepted_as_the_cli_prints_it(run: Run, cluster: Cluster) -> None:
    make_healthy(cluster)
    response = run("silence", cluster.id, "--for=2d", "--json").response
    seconds = response["until_ms"] // 1000
    in_utc = response["message"].partition(" until ")[2].partition(";")[0]
    for text in (in_utc, format_time(datetime.fromtimestamp(seconds, UTC).isoformat())):
        result = run("silence", cluster.id, "--until", text, "--json")
        assert result.response.get("until_ms") == 1000 * seconds, result.err


@pytest.mark.parametrize("text", ["14:30 UTC", " 14:30:00 utc", "04:30 -10:00", "15:30+01:00"])
def test_end_time_without_a_date_is_today(cluster: Cluster, text: str) -> None:
    cluster.local.settle_on_n1(cluster)
    cluster.local.now_ms = 1_795_352_400_000  # This is 13:00 UTC.
    response = cluster.local.query("silence", cluster, until=text)
    assert response["until_ms"] == cluster.local.now_ms + 90 * 60_000
