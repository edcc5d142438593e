"""`setup --leave` either finishes, or keeps a cluster that can fail over."""

from __future__ import annotations

import base64
import signal
import subprocess

import pytest
from eip_agent.pacemaker import runner
from eip_agent.setup.command import EXIT_FAILED, EXIT_OTHER_NODE
from eip_agent.setup.probes import peers
from eip_agent.setup.swap import parameters

from tests.support.agent.leaving import assert_still_set_up, deny_ec2, migrate
from tests.support.agent.setup_cluster import (
    IP,
    NODES,
    KilledError,
    build_primitive,
    describe_private_ips,
)
from tests.support.agent.setup_examples import (
    AWSEIP,
    EIP,
    LEAVE_STEPS,
    OVERLAY,
    WEB,
    assert_refused,
    cluster,
    group,
)

__all__ = ["cluster"]

SWAP_STEPS = 4
"""The changes before the one that ends maintenance mode."""
WAY_OUT = "eip-agent setup --leave --no-restore"
OTHER_IP = "203.0.113.11"
SECOND = build_primitive("second", "heartbeat:awseip", elastic_ip=OTHER_IP)


def kill_leave(cluster, step):
    cluster.kill_after = step
    with pytest.raises(KilledError):
        cluster.run_setup(leave=True)
    cluster.kill_after = None


def lose_node(cluster, node):
    cluster.edit(f"status/node_state[@uname='{node}']", in_ccm="false", crmd="offline")


# The checks


@pytest.mark.parametrize("node", NODES)
@pytest.mark.parametrize("dry_run", [False, True])
def test_each_node_refuses_without_its_permissions(cluster, capsys, monkeypatch, node, dry_run):
    before = migrate(cluster, AWSEIP, WEB)
    cluster.node = node
    deny_ec2(monkeypatch, cluster, node)
    assert_refused(cluster, capsys, "ec2:AssociateAddress", leave=True, dry_run=dry_run)
    assert_still_set_up(cluster, before)


def test_standby_node_is_checked_after_the_active_node_has_left(cluster, capsys, monkeypatch):
    migrate(cluster, AWSEIP, WEB)
    assert cluster.run_setup(leave=True) == 0
    deny_ec2(monkeypatch, cluster, "n2")
    cluster.node = "n2"
    assert_refused(cluster, capsys, WAY_OUT, leave=True)
    assert (cluster.run_setup(leave=True, no_restore=True), cluster.enabled_agents) == (0, set())


@pytest.mark.parametrize(("result", "status"), [(7, EXIT_OTHER_NODE), (5, 1), (0, 1)])
def test_monitor_on_a_standby_node_must_find_the_resource_stopped(cluster, result, status):
    migrate(cluster, AWSEIP, WEB)
    cluster.node, cluster.probe_results["awseip", "n2"] = "n2", result
    assert cluster.run_setup(leave=True, dry_run=True) == status


def test_stopped_resource_is_checked(cluster, capsys, monkeypatch):
    migrate(cluster, AWSEIP, WEB)
    stop = "crm_resource -r eip --meta --set-parameter target-role --parameter-value Stopped"
    subprocess.run(stop.split(), check=True)
    cluster.settle()
    deny_ec2(monkeypatch, cluster, "n1")
    assert_refused(cluster, capsys, "ec2:AssociateAddress", leave=True)


def test_monitor_runs_without_the_permissions_of_the_fallback(cluster, monkeypatch):
    migrate(cluster, AWSEIP, WEB)
    run, environments = runner.run, []

    def record(*command, **options):
        if "--force-check" in command:
            environments.append(options["environment"]["AWS_EXECUTION_ENV"])
        return run(*command, **options)

    monkeypatch.setattr(runner, "run", record)
    assert (cluster.run_setup(leave=True), environments) == (0, ["eip-agent-leave"] * len(NODES))


DUPLICATE_ID = AWSEIP.replace('id="eip-params"', 'id="service"').encode()


@pytest.mark.parametrize(
    "value",
    ["not-base64", base64.b64encode(b"\xff").decode(), base64.b64encode(DUPLICATE_ID).decode()],
    ids=["not Base64", "not UTF-8", "duplicate ID"],
)
def test_broken_saved_definition_is_refused_and_has_a_way_out(cluster, capsys, value):
    migrate(cluster, AWSEIP, WEB)
    cluster.edit(".//nvpair[@name='eip-agent-replaced']", value=value)
    assert_refused(cluster, capsys, WAY_OUT, leave=True)
    assert cluster.run_setup(leave=True, no_restore=True) == 0


# Failures during the swap


@pytest.mark.parametrize("result", [0, 1, 5])
def test_swap_is_undone_if_the_probe_fails_on_another_node(cluster, monkeypatch, result):
    before, check = migrate(cluster, AWSEIP, WEB), peers.check

    def break_after_check(*arguments):
        check(*arguments)
        cluster.probe_results["awseip", "n2"] = result

    monkeypatch.setattr(peers, "check", break_after_check)
    assert cluster.run_setup(leave=True) == EXIT_FAILED
    assert cluster.changes
    assert_still_set_up(cluster, before)


@pytest.mark.parametrize("mover", [AWSEIP, OVERLAY], ids=["awseip", "overlay"])
@pytest.mark.parametrize("step", range(1, SWAP_STEPS + 1))
def test_interrupted_swap_is_undone(cluster, mover, step):
    before = migrate(cluster, mover, WEB)
    cluster.interrupt_after = step
    assert cluster.run_setup(leave=True) == EXIT_FAILED
    assert_still_set_up(cluster, before)


@pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGTERM])
def test_signals_undo_the_swap_and_do_not_interrupt_that(cluster, monkeypatch, number):
    before, run = migrate(cluster, AWSEIP, WEB), runner.run

    def send_signal(*command, **options):
        if "--refresh" in command and "eip" in command:
            assert signal.getsignal(number) != signal.SIG_DFL
            signal.raise_signal(number)
        return run(*command, **options)

    monkeypatch.setattr(runner, "run", send_signal)
    assert cluster.run_setup(leave=True) == EXIT_FAILED
    assert_still_set_up(cluster, before)


@pytest.mark.parametrize("step", range(1, LEAVE_STEPS + 1))
def test_killed_run_is_finished_by_the_next(cluster, step):
    cluster.start(group(AWSEIP, WEB))
    original = cluster.describe_configuration()
    cluster.run_setup()
    cluster.changes.clear()
    kill_leave(cluster, step)
    assert cluster.run_setup(leave=True) == 0
    assert (cluster.describe_configuration(), cluster.actions) == (original, [])
    assert (cluster.enabled_agents, cluster.dummy_files) == ({"n2"}, set())


@pytest.mark.parametrize("step", range(1, SWAP_STEPS + 1))
def test_killed_run_is_undone_if_the_next_refuses(cluster, monkeypatch, step):
    before = migrate(cluster, AWSEIP, WEB)
    kill_leave(cluster, step)
    deny_ec2(monkeypatch, cluster, "n1")
    assert cluster.run_setup(leave=True) == EXIT_FAILED
    assert_still_set_up(cluster, before)


# Leaving without restoring


def test_lost_node_does_not_close_the_way_out(cluster, capsys):
    migrate(cluster, AWSEIP, WEB)
    lose_node(cluster, "n2")
    assert_refused(cluster, capsys, WAY_OUT, leave=True)
    assert cluster.run_setup(leave=True, no_restore=True) == 0
    assert "nothing moves its floating IP" in capsys.readouterr().out
    assert (cluster.get_type("eip"), cluster.enabled_agents) == ("Dummy", {"n2"})
    assert (cluster.read().find(".//alert"), cluster.actions) == (None, [])


@pytest.mark.parametrize(("no_restore", "status"), [(False, EXIT_FAILED), (True, 0)])
def test_another_node_ends_the_maintenance_mode_of_a_dead_node(cluster, no_restore, status):
    migrate(cluster, AWSEIP, WEB)
    kill_leave(cluster, SWAP_STEPS)
    cluster.node = "n2"
    assert cluster.run_setup(leave=True, no_restore=no_restore) == EXIT_OTHER_NODE
    lose_node(cluster, "n1")
    cluster.edit(".", **{"dc-uuid": "2"})
    assert cluster.run_setup(leave=True, no_restore=no_restore) == status
    assert "maintenance-mode" not in cluster.get_values("cluster_property_set")
    assert (cluster.get_type("eip"), cluster.actions) == ("Dummy", ["Start eip", "Start web"])


def test_no_restore_still_protects_a_resource_agent_that_runs_here(cluster, capsys, monkeypatch):
    cluster.start(group(AWSEIP, WEB))
    deny_ec2(monkeypatch, cluster, "n1")
    assert_refused(cluster, capsys, "ec2:AssociateAddress", leave=True, no_restore=True)


# Which definitions come back


@pytest.mark.parametrize("followed", ["eip", "web", "service"])
def test_resource_agent_of_a_removed_ip_is_not_restored(cluster, capsys, followed):
    cluster.resources, cluster.ips = (followed, "second"), {followed: IP, "second": OTHER_IP}
    migrate(cluster, *([WEB, AWSEIP, SECOND] if followed == "web" else [AWSEIP, SECOND, WEB]))
    cluster.resources = (followed,)
    assert_refused(cluster, capsys, "`resources` names no resource", leave=True)
    assert_refused(cluster, capsys, "second has a saved", leave=True, allow_no_failover=True)
    cluster.removed = ("second",)
    for cluster.node in NODES:
        assert cluster.run_setup(leave=True) == 0
    assert "saved definition of second without restoring it" in capsys.readouterr().out
    assert (cluster.get_type("eip"), cluster.get_type("second")) == ("awseip", "Dummy")
    assert ("eip-agent-replaced" in cluster.path.read_text(), cluster.actions) == (False, [])


def test_ip_without_a_resource_agent_does_not_inherit_that_of_a_removed_ip(cluster, capsys):
    migrate(cluster, AWSEIP, build_primitive("second", "pacemaker:Dummy"), WEB)
    cluster.resources, cluster.ips = ("second",), {"second": OTHER_IP}
    cluster.removed = ("eip",)
    assert cluster.run_setup(dry_run=True) == 0
    assert "join again" not in capsys.readouterr().out
    assert_refused(cluster, capsys, "no resource agent to restore for second", leave=True)
    assert cluster.run_setup(leave=True, allow_no_failover=True) == 0
    assert cluster.get_type("eip") == "Dummy"


def test_unclear_replacement_is_refused_until_the_advice_is_followed(cluster, capsys):
    cluster.resources, cluster.ips = ("web", "second"), {"web": IP, "second": OTHER_IP}
    migrate(cluster, WEB, AWSEIP, SECOND)
    cluster.resources, cluster.enabled_agents = ("web",), set()
    assert cluster.run_setup(leave=True) == EXIT_FAILED
    advice = capsys.readouterr().err.partition("run: ")[2].splitlines()[0]
    subprocess.run(advice.replace("NAME", "second").split(), check=True)
    assert cluster.run_setup(leave=True) == 0
    assert (cluster.get_type("eip"), cluster.get_type("second")) == ("awseip", "Dummy")


def test_replacement_in_the_followed_service_gets_the_new_elastic_ip(cluster):
    cluster.resources, cluster.ips = ("web",), {"web": IP}
    migrate(cluster, WEB, AWSEIP)
    new = {"elastic_ip": OTHER_IP, "allocation_id": "eipalloc-2"}
    cluster.ips, cluster.ec2_settings = {"web": OTHER_IP}, {"web": new}
    assert cluster.run_setup(leave=True) == 0
    assert cluster.get_values("primitive[@id='eip']/instance_attributes") == new


@pytest.mark.parametrize("saved", [{}, {"private_ip_address": "10.0.1.10"}])
def test_awseip_gets_the_private_ip_of_each_node(cluster, saved):
    cluster.private_ips = {"eip": {"n1": describe_private_ips(1), "n2": describe_private_ips(2)}}
    if saved:
        cluster.private_ips["eip"]["n2"]["chosen"] = "10.0.1.10"
    migrate(cluster, build_primitive("eip", "heartbeat:awseip", elastic_ip=IP, **saved), WEB)
    ips = {"n1": "10.0.1.50", "n2": "10.0.2.50"}
    for node, ip in ips.items():
        cluster.private_ips["eip"][node]["chosen"] = ip
    assert (cluster.run_setup(leave=True), cluster.actions) == (0, [])
    cib = cluster.read()
    values = parameters.read_on_all_nodes(cib, cib.find(".//primitive[@id='eip']"))
    assert {node: each["private_ip_address"] for node, each in values.items()} == ips


def test_agent_that_cannot_use_a_secondary_private_ip_is_refused(cluster, capsys):
    migrate(cluster, EIP, WEB)
    cluster.ec2_settings = {"eip": {"secondary_private_ip": "10.0.1.50"}}
    assert_refused(cluster, capsys, "10.0.1.50", leave=True)
