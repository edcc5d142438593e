"""Setup keeps the effect of the old agent's parameters on every node, or refuses."""

from __future__ import annotations

import xml.etree.ElementTree as ET

import pytest
from eip_agent.config import Settings
from eip_agent.doctor import pacemaker_checks as doctor_checks
from eip_agent.doctor import replacement_checks
from eip_agent.finding import Level
from eip_agent.pacemaker import manager
from eip_agent.setup.swap.parameters import read_parameters

from tests.support.agent.advice import find_last_command, follow
from tests.support.agent.parameters import build_rules
from tests.support.agent.setup_cluster import (
    IP,
    FakeCluster,
    build_primitive,
    build_set,
    describe_private_ips,
)
from tests.support.agent.setup_examples import (
    AWSEIP,
    DATABASE,
    OVERLAY,
    WEB,
    assert_refused,
    follow_database,
    group,
)

SECONDARY_IPS = {"n1": "10.0.1.20", "n2": "10.0.2.20"}


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    return FakeCluster(tmp_path, monkeypatch)


def build_awseip(name, values):
    return build_primitive("eip", "heartbeat:awseip", build_rules(name, values), elastic_ip=IP)


def choose(cluster, n1="", n2=""):
    nodes = {"n1": describe_private_ips(1, n1), "n2": describe_private_ips(2, n2)}
    cluster.private_ips = {"eip": nodes}


def run_doctor(cluster):
    view, settings = manager.read_view(), Settings(cluster_id="web", resources=cluster.resources)
    state = view.build_cluster(cluster.node, cluster.resources)
    return [
        *replacement_checks.run_checks(view, state, settings),
        *(x for x in doctor_checks.check_databases(view, state, {}, ()) if x.check == "Database"),
    ]


@pytest.mark.parametrize(
    ("named", "chosen", "tag"),
    [
        pytest.param(
            SECONDARY_IPS,
            {},
            "01 --tags Key=eip-arbiter:private-ip:eip,Value=10.0.1.20",
            id="primary",
        ),
        pytest.param(
            SECONDARY_IPS, {"n1": "10.0.1.20", "n2": "10.0.2.19"}, "Value=10.0.2.20", id="standby"
        ),
        pytest.param(
            SECONDARY_IPS, {"n1": "10.0.2.20", "n2": "10.0.1.20"}, "Value=10.0.1.20", id="swapped"
        ),
        pytest.param({}, {"n2": "10.0.2.20"}, "Value=10.0.2.10", id="default"),
    ],
)
def test_other_private_ip_is_refused_until_the_arbiter_uses_it(cluster, capsys, named, chosen, tag):
    cluster.start(group(build_awseip("private_ip_address", named), WEB))
    choose(cluster, **chosen)
    assert_refused(cluster, capsys, tag)
    choose(cluster, **named)
    assert (cluster.run_setup(), cluster.actions) == (0, [])


@pytest.mark.parametrize(("role", "exit_status"), [("Started", 0), ("Stopped", 1)])
def test_secondary_ips_overrule_the_default_only_while_clients_use_them(cluster, role, exit_status):
    cluster.start(group(AWSEIP, WEB), defaults={"target-role": role})
    choose(cluster, **SECONDARY_IPS)
    assert cluster.run_setup() == exit_status


def test_private_ip_of_a_node_that_has_not_reported_is_not_assumed(cluster, capsys):
    cluster.start(group(build_awseip("private_ip_address", SECONDARY_IPS), WEB))
    cluster.private_ips = {"eip": {"n1": describe_private_ips(1, SECONDARY_IPS["n1"])}}
    assert_refused(cluster, capsys, "no report from n2")


def test_doctor_shows_another_private_ip_in_a_migrated_cluster(cluster):
    cluster.start(group(build_awseip("private_ip_address", SECONDARY_IPS), WEB))
    choose(cluster, **SECONDARY_IPS)
    assert (cluster.run_setup(), run_doctor(cluster)) == (0, [])
    choose(cluster, n1=SECONDARY_IPS["n1"])
    (finding,) = run_doctor(cluster)
    assert finding.level is Level.WARNING
    assert finding.remediation.endswith("Value=10.0.2.20")


def test_other_elastic_ip_on_one_node_is_refused(cluster, capsys):
    cluster.start(group(build_awseip("elastic_ip", {"n2": "203.0.113.99"}), WEB))
    assert_refused(cluster, capsys, "moves 203.0.113.99 on n2")


@pytest.mark.parametrize("is_for_one_node", [False, True])
def test_route_table_is_refused_until_the_arbiter_has_it(cluster, capsys, is_for_one_node):
    rules = build_rules("routing_table", {"n2": "rtb-1,rtb-2"}) if is_for_one_node else ""
    tables = "rtb-1" if is_for_one_node else "rtb-1, rtb-2"
    agent = "heartbeat:aws-vpc-move-ip"
    cluster.start(build_primitive("eip", agent, rules, ip=IP, routing_table=tables))
    cluster.ec2_settings = {"eip": {"route_tables": "rtb-1,rtb-3"}}
    assert_refused(cluster, capsys, f"--address {IP} --route-table rtb-2,")
    cluster.ec2_settings = {"eip": {"route_tables": "rtb-1,rtb-2,rtb-3"}}
    assert cluster.run_setup() == 0


def test_mover_of_a_single_route_is_not_replaced_for_a_prefix_list(cluster, capsys):
    cluster.ips = {"eip": "pl-0123456789abcdef0"}
    cluster.start(group(OVERLAY, WEB))
    assert_refused(cluster, capsys, "but the arbiter has pl-")


@pytest.mark.parametrize("score", ["", 'score="1"', 'score="-5"'])
def test_interface_of_a_rule_takes_precedence_over_the_default(cluster, score):
    rules = build_rules("interface", {"n2": "ens6"}, score)
    cluster.start(group(build_primitive("eip", "heartbeat:aws-vpc-move-ip", rules, ip=IP), WEB))
    assert cluster.run_setup() == 0
    cib = cluster.read()
    values = [read_parameters(cib, cib.find(".//primitive"), node) for node in ("n1", "n2")]
    assert [each["nic"] for each in values] == ["eth0", "ens6"]


@pytest.mark.parametrize(
    ("mover", "name", "value", "new_name"),
    [
        (build_primitive("eip", "heartbeat:aws-vpc-move-ip", ip=IP), "interface", "ens6", "nic"),
        (AWSEIP, "api_delay", "10", "api_delay"),
    ],
    ids=["interface", "api_delay"],
)
def test_parameter_of_the_group_is_refused_until_the_mover_has_it(  # noqa: PLR0917
    cluster, capsys, mover, name, value, new_name
):
    cluster.start(group(build_set("instance_attributes", "inherited", {name: value}), mover, WEB))
    assert cluster.run_setup() == 1
    follow(cluster, find_last_command(capsys.readouterr().err))
    assert (cluster.run_setup(), cluster.actions) == (0, [])
    assert cluster.get_values("primitive[@id='eip']/instance_attributes")[new_name] == value


def test_rules_of_the_group_are_refused_until_the_mover_has_them(cluster, capsys):
    rules = build_rules("interface", {"n1": "ens5", "n2": "ens6"})
    cluster.start(group(rules, build_primitive("eip", "heartbeat:aws-vpc-move-ip", ip=IP), WEB))
    assert_refused(cluster, capsys, "the same value on each node")
    cib = cluster.read()
    own = build_rules("interface", {"n2": "ens6"}).replace('id="n2', 'id="own')
    default = build_set("instance_attributes", "default", {"interface": "ens5"})
    cib.find(".//primitive[@id='eip']").extend(map(ET.fromstring, (own, default)))
    cluster.path.write_text(ET.tostring(cib, "unicode"))
    assert (cluster.run_setup(), cluster.actions) == (0, [])


def test_node_without_a_secondary_private_ip_is_refused(cluster, capsys):
    cluster.start(group(AWSEIP, WEB))
    choose(cluster, **SECONDARY_IPS)
    cluster.private_ips["eip"]["n2"]["chosen"] = ""
    assert_refused(cluster, capsys, "on n2, but the arbiter uses no private IP")


def test_private_ip_of_the_group_is_compared(cluster, capsys):
    cluster.start(group(build_rules("private_ip_address", SECONDARY_IPS), AWSEIP, WEB))
    choose(cluster)
    assert_refused(cluster, capsys, "Value=10.0.2.20")
    choose(cluster, **SECONDARY_IPS)
    assert cluster.run_setup() == 0


def test_deprecated_address_is_ignored_next_to_ip(cluster):
    cluster.start(build_primitive("eip", "heartbeat:aws-vpc-move-ip", address="10.9.9.9", ip=IP))
    assert cluster.run_setup() == 0
    assert [pair.get("value") for pair in cluster.read().iterfind(".//nvpair[@name='ip']")] == [IP]


def test_doctor_has_a_note_about_a_database_in_a_migrated_cluster(cluster):
    cluster.start(DATABASE + AWSEIP, follow_database("eip"))
    assert cluster.run_setup(allow_dummy=True) == 0
    (finding,) = run_doctor(cluster)
    assert (finding.level, finding.check) == (Level.NOTE, "Database")
