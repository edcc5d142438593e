"""`setup --leave` has the other nodes test a resource agent before it restores that agent."""

from __future__ import annotations

import os
import subprocess

import pytest
from eip_agent.pacemaker import runner
from eip_agent.pacemaker.cib import CHECK_PREFIX, find_probed
from eip_agent.setup.command import EXIT_FAILED, answer_check
from eip_agent.setup.probes import ec2_checks, peers

from tests.support.agent.leaving import assert_still_set_up, deny_ec2, migrate
from tests.support.agent.setup_cluster import KilledError
from tests.support.agent.setup_examples import AWSEIP, WEB, assert_refused, cluster, group

__all__ = ["cluster"]

REFUSAL = "The test has failed on n2:\nlacks ec2:AssociateAddress"
OPT_IN = {"symmetric-cluster": "false"}


def locate(node, score, name="place"):
    return f'<rsc_location id="{name}-{node}" rsc="service" node="{node}" score="{score}"/>'


def ban_by_rule(attribute, operation, value):
    return f"""<rsc_location id="ban" rsc="web"><rule id="rule" score="-INFINITY"><expression
      id="test" attribute="{attribute}" operation="{operation}" value="{value}"/></rule>
      </rsc_location>"""


def assert_no_check(cluster):
    assert CHECK_PREFIX not in cluster.path.read_text()


def test_active_node_refuses_if_only_the_standby_lacks_a_permission(cluster, capsys, monkeypatch):
    before = migrate(cluster, AWSEIP, WEB)
    deny_ec2(monkeypatch, cluster, "n2")
    assert_refused(cluster, capsys, REFUSAL, leave=True)
    assert cluster.checked_nodes == ["n2"]
    assert_still_set_up(cluster, before)
    assert_no_check(cluster)


@pytest.mark.parametrize("result", [0, 5])
def test_active_node_refuses_if_the_monitor_fails_on_the_standby(cluster, capsys, result):
    migrate(cluster, AWSEIP, WEB)
    cluster.probe_results["awseip", "n2"] = result
    assert_refused(cluster, capsys, "on n2:\nThe new agent of eip fails", leave=True)


def test_silent_node_is_refused_and_its_late_answer_changes_nothing(cluster, capsys):
    before = migrate(cluster, AWSEIP, WEB)
    cluster.silent_nodes.add("n2")
    assert_refused(cluster, capsys, "on n2:\nThe node has not answered", leave=True)
    cluster.node = "n2"
    assert answer_check(cluster.check_changes[-1][-1]) == 0
    assert_still_set_up(cluster, before)
    assert_no_check(cluster)


def test_standby_tests_the_definition_that_the_active_node_restores(cluster, monkeypatch):
    migrate(cluster, AWSEIP, WEB)
    cluster.ec2_settings["eip"] = {"elastic_ip": "203.0.113.99"}
    cluster.enabled_agents.remove("n2")
    monkeypatch.setenv("OCF_RESKEY_leave_check", "true")
    seen = {}

    def record(probe, values, _):
        if cluster.node == "n2":
            seen.update(values, is_running=probe.is_running, **os.environ)

    monkeypatch.setattr(ec2_checks, "check", record)
    assert cluster.run_setup(leave=True) == 0
    assert (seen["elastic_ip"], seen["is_running"]) == ("203.0.113.99", False)
    assert "OCF_RESKEY_leave_check" not in seen


@pytest.mark.parametrize("options", [{"dry_run": True}, {"no_restore": True}, {"yes": False}])
def test_no_check_is_added_unless_an_agent_is_restored(cluster, options):
    migrate(cluster, AWSEIP, WEB)
    cluster.run_setup(leave=True, **options)
    assert cluster.check_changes == []


@pytest.mark.parametrize("mode", ["standby", "maintenance"])
def test_node_that_is_out_of_service_for_a_while_is_tested(cluster, capsys, monkeypatch, mode):
    migrate(cluster, AWSEIP, WEB)
    subprocess.run(f"crm_attribute --node n2 --name {mode} --update true".split(), check=True)
    deny_ec2(monkeypatch, cluster, "n2")
    assert_refused(cluster, capsys, REFUSAL, leave=True)


@pytest.mark.parametrize(
    ("constraints", "properties", "checked"),
    [
        pytest.param(locate("n2", "-INFINITY"), {}, [], id="ban"),
        pytest.param(ban_by_rule("#uname", "eq", "n2"), {}, [], id="ban by name"),
        pytest.param(ban_by_rule("master-db", "eq", "8"), {}, ["n2"], id="transient attribute"),
        pytest.param(locate("n2", "-INFINITY", "cli-ban"), {}, ["n2"], id="move"),
        pytest.param(locate("n1", 9), OPT_IN, [], id="not opted in"),
        pytest.param(locate("n1", 9) + locate("n2", 0), OPT_IN, ["n2"], id="opted in"),
    ],
)
def test_only_a_permanent_constraint_exempts_a_node(cluster, constraints, properties, checked):
    cluster.start(group(AWSEIP, WEB), constraints, properties)
    assert (cluster.run_setup(), cluster.run_setup(leave=True)) == (0, 0)
    assert (cluster.checked_nodes, cluster.actions) == (checked, [])


def test_defaults_do_not_start_the_check(cluster):
    cluster.start(group(AWSEIP, WEB), defaults={"target-role": "Started", "is-managed": "true"})
    assert (cluster.run_setup(), cluster.run_setup(leave=True)) == (0, 0)
    assert (cluster.checked_nodes, cluster.actions) == (["n2"], [])


def test_node_without_the_package_causes_a_warning(cluster, capsys):
    migrate(cluster, AWSEIP, WEB)
    cluster.probe_results["Dummy", "n2"] = 5
    assert (cluster.run_setup(leave=True), cluster.actions) == (0, [])
    assert "on n2, because eip-agent is not installed" in capsys.readouterr().out
    assert_no_check(cluster)


def test_node_that_is_shut_down_causes_a_warning(cluster, capsys):
    migrate(cluster, AWSEIP, WEB)
    state = {"in_ccm": "false", "crmd": "offline", "join": "down", "expected": "down"}
    cluster.edit("status/node_state[@uname='n2']", **state)
    assert cluster.run_setup(leave=True) == 0
    assert "on n2, because it is offline" in capsys.readouterr().out


def test_interruption_removes_the_check(cluster, monkeypatch):
    before = migrate(cluster, AWSEIP, WEB)

    def interrupt(*_):
        raise KeyboardInterrupt

    monkeypatch.setattr(peers, "_wait_for_faults", interrupt)
    assert cluster.run_setup(leave=True) == EXIT_FAILED
    assert_still_set_up(cluster, before)
    assert_no_check(cluster)


@pytest.mark.parametrize("leave", [False, True])
@pytest.mark.parametrize("step", [1, 2])
def test_next_run_removes_what_a_killed_run_has_left(cluster, monkeypatch, leave, step):
    migrate(cluster, AWSEIP, WEB)
    run = runner.run

    def run_until_killed(*command, **options):
        if len(cluster.check_changes) == step and cluster.node == "n1":
            raise KilledError
        return run(*command, **options)

    with monkeypatch.context() as patch:
        patch.setattr(runner, "run", run_until_killed)
        with pytest.raises(KilledError):
            cluster.run_setup(leave=True)
    assert peers.list_checks(cluster.read())
    assert find_probed(cluster.read()) is not None
    assert (cluster.run_setup(leave=leave), cluster.actions) == (0, [])
    assert_no_check(cluster)
