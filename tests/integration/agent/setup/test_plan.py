"""The plans of `eip-agent setup`. The tests in tests/cluster run some on real clusters."""

from __future__ import annotations

import base64
import shlex
import xml.etree.ElementTree as ET
from argparse import Namespace
from dataclasses import replace
from typing import Any

import pytest
from eip_agent.tools.setup.add_resources import add_resources, check_stock_agents, detect_service
from eip_agent.tools.setup.configuration import Configuration, OtherNodeError, SetupError
from eip_agent.tools.setup.plan import Planner
from eip_agent.tools.setup.remove_resources import build_replacement, remove_resources
from eip_agent.tools.setup.resource_xml import get_parameters

from tests.support.agent.cibs import parameters as parameter_set

ELASTIC_IP = {
    "address": "203.0.113.1",
    "allocation_id": "eipalloc-1",
    "private_ip_index": 0,
    "active_node": "",
}
OVERLAY_IP = {
    "address": "10.99.0.10",
    "allocation_id": "rtb-1,rtb-2:10.99.0.10/32",
    "active_node": "",
}
ALERT = '<alerts><alert id="a" path="/usr/lib/eip-agent/eip-agent-alert"/></alerts>'


def make_resource(name: str, agent_type: str, **parameters: str) -> str:
    """Return the XML of an OCF primitive with these parameters and no operations."""
    pairs = "".join(
        f'<nvpair id="{name}-{k}" name="{k}" value="{v}"/>' for k, v in parameters.items()
    )
    provider = "eip-arbiter" if agent_type == "eip" else "heartbeat"
    attributes = f'<instance_attributes id="{name}-i">{pairs}</instance_attributes>'
    agent = f'class="ocf" provider="{provider}" type="{agent_type}"'
    return f'<primitive id="{name}" {agent}>{attributes}</primitive>'


def make_config(resources: str, **addresses: dict[str, Any]) -> Configuration:
    cib = f"<cib><configuration><resources>{resources}</resources>{ALERT}</configuration></cib>"
    return Configuration(ET.fromstring(cib), list(addresses), addresses, "pcs", "ens5", {}, "web")  # noqa: S314


def summarize_commands(config: Configuration) -> list[str]:
    """Return the first seven arguments of each command that adds the resources."""
    return [shlex.join(command[1:8]) for command in add_resources(config, detect_service(config))]


def test_new_resources_form_one_group_when_there_is_no_service() -> None:
    assert summarize_commands(make_config("", eip=ELASTIC_IP, vip=OVERLAY_IP))[2:] == [
        "resource create vip-local ocf:heartbeat:IPaddr2 ip=10.99.0.10 cidr_netmask=32 nic=lo",
        "resource group add service eip vip",
        "resource group add service vip-local --after vip",
    ]


def test_service_detection_ignores_fence_devices_and_helper_clones() -> None:
    others = (
        f'<primitive id="f" class="stonith"/><clone id="c">{make_resource("ping", "ping")}</clone>'
    )
    assert (
        detect_service(make_config(others + make_resource("app", "Dummy"), eip=ELASTIC_IP)) == "app"
    )


def test_local_resource_is_not_created_when_ipaddr2_already_has_the_ip() -> None:
    group = f'<group id="web">{make_resource("ip", "IPaddr2", ip="10.99.0.10")}</group>'
    assert not [
        command
        for command in summarize_commands(make_config(group, vip=OVERLAY_IP))
        if "local" in command
    ]


@pytest.mark.parametrize(
    ("original", "message"),
    [
        (
            make_resource(
                "res_ip", "aws-vpc-move-ip", ip="10.99.0.10", routing_table="rtb-1,rtb-2"
            ),
            "join web --address 10.99.0.10 --resource res_ip --route-table rtb-1",
        ),
        (
            make_resource("vip", "aws-vpc-move-ip", ip="10.99.0.10", routing_table="rtb-1,rtb-3"),
            "--resource vip --route-table rtb-1 --route-table rtb-3",
        ),
        (make_resource("vip", "awseip", elastic_ip="203.0.113.9"), "--address 203.0.113.9"),
        ("".join(make_resource(n, "aws-vpc-move-ip", ip="10.99.0.10") for n in "ab"), "Merge them"),
    ],
    ids=["different ID", "unknown route table", "different IP", "duplicate resources"],
)
def test_stock_agent_that_conflicts_with_arbiter_is_rejected(original: str, message: str) -> None:
    with pytest.raises(SetupError, match=message):
        check_stock_agents(make_config(original, vip=OVERLAY_IP))


def test_stock_agent_for_unrelated_ip_is_not_changed() -> None:
    config = make_config(make_resource("other", "awseip", elastic_ip="203.0.113.9"), eip=ELASTIC_IP)
    check_stock_agents(config)
    assert [command[3] for command in add_resources(config, "none")] == ["eip"]


def test_new_aws_vpc_move_ip_gets_all_route_tables_and_the_interface() -> None:
    resources = make_resource("vip", "eip") + make_resource("vip-local", "IPaddr2", nic="eth1")
    config = make_config(resources, vip=OVERLAY_IP)
    assert get_parameters(build_replacement(config, "vip", "aws-vpc-move-ip")) == {
        "ip": "10.99.0.10",
        "routing_table": "rtb-1,rtb-2",
        "interface": "eth1",
    }
    with pytest.raises(SetupError, match="that awseip can move"):
        build_replacement(config, "vip", "awseip")


def test_leave_nothing_keeps_local_resource_of_the_operator() -> None:
    config = make_config(
        make_resource("vip", "eip") + make_resource("vip-local", "IPaddr2"), vip=OVERLAY_IP
    )
    assert [command[-1] for command in remove_resources(config, "nothing")] == ["vip"]


def make_converted_resource(original: str) -> str:
    """Return the XML of an arbiter resource `vip` that stores `original` as its predecessor."""
    encoded = base64.b64encode(original.encode()).decode()
    pair = f'<nvpair name="eip-agent-replaced" value="{encoded}"/>'
    return make_resource("vip", "eip").replace(
        "</primitive>", f"<meta_attributes>{pair}</meta_attributes></primitive>"
    )


def test_new_stock_resource_keeps_only_the_meta_attributes_of_the_operator() -> None:
    pairs = '<nvpair name="multiple-active" value="block"/><nvpair name="priority" value="5"/>'
    meta = f"<meta_attributes>{pairs}</meta_attributes></primitive>"
    config = make_config(make_resource("eip", "eip").replace("</primitive>", meta), eip=ELASTIC_IP)
    replacement = build_replacement(config, "eip", "awseip")
    assert replacement is not None
    assert [pair.get("name") for pair in replacement.iterfind("meta_attributes/*")] == ["priority"]
    assert len(replacement.findall("operations/op")) == 3


def test_restored_agent_gets_current_route_tables() -> None:
    config = make_config(
        make_converted_resource(make_resource("vip", "aws-vpc-move-ip", routing_table="rtb-1")),
        vip=OVERLAY_IP,
    )
    assert get_parameters(build_replacement(config, "vip", ""))["routing_table"] == "rtb-1,rtb-2"


@pytest.mark.parametrize(
    "original",
    [
        make_resource("vip", "../../x"),
        make_resource("other", "awseip"),
        "<",
        make_resource("vip", "awseip").replace("heartbeat", "../../../../tmp"),
        '<primitive id="vip" template="vip"/>',
    ],
)
def test_invalid_original_definition_is_ignored(original: str) -> None:
    config = make_config(make_converted_resource(original))
    assert config.read_original_definition("vip") is None


@pytest.mark.parametrize(
    ("target_agent", "index", "message"),
    [("", 0, "--leave nothing"), ("awseip", 1, "private_ip_address=")],
)
def test_leave_fails_when_target_agent_or_private_ip_is_missing(
    target_agent: str, index: int, message: str
) -> None:
    config = make_config(make_resource("eip", "eip"), eip={**ELASTIC_IP, "private_ip_index": index})
    with pytest.raises(SetupError, match=message):
        build_replacement(config, "eip", target_agent)


def make_planner(
    config: Configuration, running: dict[str, str], marker: str = "", **options: Any
) -> Planner:
    """Return a planner for node n1 at time 10,000.

    `running` maps each running resource to its node. A `marker` records an unfinished setup on n1
    and puts the cluster in maintenance mode.
    """
    resources = "".join(
        f'<resource id="{name}" role="Started"><node name="{node}"/></resource>'
        for name, node in running.items()
    )
    pair = f'<nvpair name="eip-agent-setup" value="{marker}"/>'
    unfinished_setup = (
        f'<nodes><node uname="n1"><instance_attributes>{pair}</instance_attributes></node></nodes>',
        '<crm_config><nvpair name="maintenance-mode" value="true"/></crm_config>',
    )
    config.cib[0].extend([ET.fromstring(xml) for xml in unfinished_setup if marker])  # noqa: S314
    root = ET.fromstring(f"<r><resources>{resources}</resources></r>")  # noqa: S314
    arguments = Namespace(**{"service": None, "leave": None, "yes": True, **options})
    return Planner(config, root, {"node_names": {}}, "n1", 10_000, arguments)


def format_commands(commands: list[list[str]]) -> str:
    return "\n".join(map(shlex.join, commands))


def test_existing_resource_is_colocated_only_when_service_is_specified() -> None:
    config = make_config(
        make_resource("eip", "eip") + make_resource("app", "Dummy"), eip=ELASTIC_IP
    )
    assert not make_planner(config, {"eip": "n1", "app": "n1"}).plan_join().maintenance_commands
    plan = make_planner(config, {"eip": "n1", "app": "n1"}, service="app").plan_join()
    assert "colocation add eip with app" in format_commands(plan.maintenance_commands)
    with pytest.raises(SetupError, match="several nodes"):
        make_planner(config, {"eip": "n1", "app": "n2"}, service="app").plan_join()


def test_setup_after_interrupted_leave_colocates_resource_again() -> None:
    config = make_config(make_resource("app", "Dummy"), eip=ELASTIC_IP)
    plan = make_planner(config, {"app": "n1"}, "9999 - eip").plan_join()
    assert "colocation add eip with app" in format_commands(plan.maintenance_commands)


def test_leave_changes_only_this_node_and_keeps_agent_while_resources_remain() -> None:
    config = make_config(
        make_resource("a", "eip") + make_resource("b", "eip"), a=ELASTIC_IP, b=OVERLAY_IP
    )
    plan = make_planner(config, {"a": "n1", "b": "n2"}, leave="nothing").plan_leave(
        [["disable-agent"]]
    )
    assert [command[-1] for command in plan.maintenance_commands if "delete" in command] == ["a"]
    assert plan.remaining_nodes == ["n2"]
    assert ["disable-agent"] not in plan.final_commands
    with pytest.raises(OtherNodeError, match="n2 is the active node"):
        make_planner(config, {"a": "n2", "b": "n2"}, leave="nothing").plan_leave([])


@pytest.mark.parametrize("marker", ["", "9999 app vip"], ids=["first run", "resumed"])
def test_each_refresh_waits_for_pending_probes(marker: str) -> None:
    config = make_config(make_resource("app", "Dummy"), vip=OVERLAY_IP)
    commands = make_planner(config, {"app": "n1"}, marker).plan_join().maintenance_commands
    assert [command[1] for command in commands[-4:]] == ["--wait", "--refresh"] * 2


def test_leave_allows_stopped_resource_to_start() -> None:
    config = make_config(make_resource("eip", "eip"), eip=ELASTIC_IP)
    plan = make_planner(config, {}, leave="awseip").plan_leave([])
    assert 'type="awseip"' in format_commands(plan.maintenance_commands)
    assert plan.running_resources == []


def test_stopped_stock_resource_is_not_converted() -> None:
    config = make_config(make_resource("eip", "awseip", elastic_ip="203.0.113.1"), eip=ELASTIC_IP)
    with pytest.raises(SetupError, match="eip is not running"):
        make_planner(config, {}).plan_join()


def test_stale_setup_resumes_only_without_yes() -> None:
    def resume_stale_setup(*, yes: bool) -> Planner:
        config = make_config(make_resource("eip", "eip"), eip=ELASTIC_IP)
        return make_planner(config, {}, "1,off none eip", yes=yes)

    plan = resume_stale_setup(yes=False).plan_join()
    assert "maintenance-mode=off" in format_commands(plan.final_commands)
    with pytest.raises(SetupError, match="more than an hour ago"):
        resume_stale_setup(yes=True).plan_join()


def test_resource_is_not_force_started_on_new_cluster() -> None:
    """If EC2 rejected a forced start, the new cluster would remain in maintenance mode."""
    plan = make_planner(make_config("", eip=ELASTIC_IP), {}).plan_join()
    assert "--force-start" not in format_commands(plan.maintenance_commands)
    assert plan.running_resources == []


@pytest.mark.parametrize("service", ["app", "multiple-active-app"])
def test_resource_needs_placement_regardless_of_service_name(service: str) -> None:
    config = make_config(
        make_resource("eip", "eip") + make_resource(service, "Dummy"), eip=ELASTIC_IP
    )
    planner = Planner(config, ET.Element("crm_mon"), {}, "n1", 0, Namespace())
    assert planner._needs_setup("eip", service)  # noqa: SLF001


def plan_join(resources: str, constraints: str = "", service: str | None = None) -> str:
    """Return the commands that set up the overlay IP `vip` while all resources run on n1."""
    config = make_config(resources, vip=OVERLAY_IP)
    running = {element.get("id", ""): "n1" for element in config.cib.iter()}
    config.cib[0].append(ET.fromstring(f"<constraints>{constraints}</constraints>"))  # noqa: S314
    return format_commands(make_planner(config, running, service=service).plan_join().commands)


APP = make_resource("app", "Dummy")
STOCK_VIP = make_resource(
    "vip", "aws-vpc-move-ip", ip="10.99.0.10", routing_table="rtb-1, rtb-2", interface="eth7"
)
TEMPLATE_VIP = (
    STOCK_VIP.replace("primitive", "template").replace('"vip', '"t')
    + '<primitive id="vip" template="t"/>'
)


@pytest.mark.parametrize("resources", [STOCK_VIP, TEMPLATE_VIP], ids=["direct", "template"])
def test_stock_parameters_are_read_as_the_resource_agent_reads_them(resources: str) -> None:
    commands = plan_join(resources)
    assert "nic=eth7" in commands
    assert 'provider="eip-arbiter"' in commands


@pytest.mark.parametrize("value", ["True", "YES", "on", "y", "1", "Off"])
def test_promotable_clone_is_recognized_in_any_spelling(value: str) -> None:
    meta = f'<meta_attributes><nvpair name="promotable" value="{value}"/></meta_attributes>'
    role = "" if value == "Off" else "Promoted "
    assert f"vip with {role}c " in plan_join(f'<clone id="c">{APP}{meta}</clone>', service="app")


def test_second_service_does_not_reverse_the_order_of_an_nfs_address() -> None:
    created = '<meta_attributes><nvpair name="eip-agent-created"/></meta_attributes></primitive>'
    local = make_resource("vip-local", "IPaddr2", ip="10.99.0.10").replace("</primitive>", created)
    resources = make_resource("vip", "eip") + local + make_resource("export", "exportfs") + APP
    order = '<rsc_order id="export-then-vip-local" first="export" then="vip-local"/>'
    assert "vip-local then vip" not in plan_join(resources, order, "app")


def test_address_that_indirectly_starts_before_an_export_gets_no_reverse_order() -> None:
    resources = make_resource("eip", "eip") + make_resource("export", "exportfs") + APP
    orders = (
        '<rsc_order id="a" first="eip" then="app"/><rsc_order id="b" first="app" then="export"/>'
    )
    config = make_config(resources, eip=ELASTIC_IP)
    config.cib[0].append(ET.XML(f"<constraints>{orders}</constraints>"))
    commands = add_resources(config, "export")
    assert not any("id=export-then-eip" in command for command in commands)


@pytest.mark.parametrize("is_last", [True, False])
def test_nfs_clients_are_notified_after_the_address_unless_that_forms_a_loop(is_last: bool) -> None:
    export, notify = make_resource("export", "exportfs"), make_resource("notify", "nfsnotify")
    members = export + notify if is_last else notify + export
    commands = plan_join(f'<group id="nfs">{APP}{members}</group>', service="app")
    assert ("vip-local then notify kind=Optional" in commands) == is_last


def test_new_ip_starts_after_the_promotion() -> None:
    commands = plan_join(f'<master id="c">{APP}</master>', service="app")
    assert "order promote c then start vip symmetrical=false" in commands


def test_new_ip_follows_promoted_replica_of_bundle() -> None:
    bundle = f'<bundle id="b"><podman promoted-max="1"/>{APP}</bundle>'
    assert "vip with Promoted b " in plan_join(bundle, service="app")


@pytest.mark.parametrize("taken", ["vip", "vip-local", "vip-with-app", "vip-local-then-vip"])
def test_setup_fails_when_unrelated_resource_has_a_required_id(taken: str) -> None:
    with pytest.raises(SetupError, match=f"The ID {taken} is already in use"):
        plan_join(APP + make_resource(taken, "IPaddr2", ip="10.0.0.1"), service="app")


def test_ip_follows_resource_with_default_id_only_on_request() -> None:
    with pytest.raises(SetupError, match="setup --with vip"):
        plan_join(make_resource("vip", "IPaddr2"))
    assert plan_join(make_resource("vip", "IPaddr2"), service="vip") == ""


def test_standalone_ip_does_not_join_unrelated_group_named_service() -> None:
    commands = plan_join(f'<group id="service">{APP}</group>', service="none")
    assert "group add vip-group vip\n" in commands
    assert "group add service" not in commands


@pytest.mark.parametrize("existing", ["", make_resource("vip", "eip")], ids=["new", "set up"])
def test_ip_is_marked_as_standalone_only_on_request(existing: str) -> None:
    assert "eip-agent-standalone" in plan_join(existing + APP, service="none")
    assert "eip-agent-standalone" not in plan_join(existing)


def test_colocation_in_resource_set_is_not_duplicated() -> None:
    members = '<resource_set><resource_ref id="vip"/><resource_ref id="app"/></resource_set>'
    constraint = f'<rsc_colocation id="c" score="INFINITY">{members}</rsc_colocation>'
    commands = plan_join(make_resource("vip", "eip") + APP, constraint, "app")
    assert "order vip then app" in commands
    assert "vip with app" not in commands


@pytest.mark.parametrize(
    ("resources", "constraints", "service", "message"),
    [
        (TEMPLATE_VIP, '<rsc_order id="o" first="t" then="app"/>', None, "o refers to"),
        (STOCK_VIP + APP.replace('id="app-i"', 'id-ref="vip-i"'), "", None, "refers to vip-i"),
        (APP, "", "app-i", "no resource named app-i"),
    ],
    ids=["constraint on template", "shared parameters", "not a resource"],
)
def test_unsupported_configuration_is_rejected_during_planning(
    resources: str, constraints: str, service: str | None, message: str
) -> None:
    with pytest.raises(SetupError, match=message):
        plan_join(resources, constraints, service)


def test_resumed_setup_names_recorded_resource_that_lost_its_ip() -> None:
    planner = make_planner(make_config("", eip=ELASTIC_IP), {}, "9999 none eip vip")
    with pytest.raises(SetupError, match="includes vip, which no longer has a floating IP"):
        planner.plan_join()


ADDRESS = "10.99.0.10/32"
RUNNING = {"vip": "n1", "vip-local": "n1"}


def make_overlay(nic: str, ip_resource: str = make_resource("vip", "eip")) -> str:
    """Return an overlay IP's resources as setup created them."""
    local = make_resource("vip-local", "IPaddr2", ip="10.99.0.10", cidr_netmask="32", nic=nic)
    meta = '<meta_attributes><nvpair name="eip-agent-created"/></meta_attributes>'
    return ip_resource + local.replace("</primitive>", f"{meta}</primitive>")


def make_node(resources: str, ip_on: str, **options: str) -> Configuration:
    """Return the configuration on a node that has the overlay IP on the interface `ip_on`."""
    interfaces = {nic: [ADDRESS] * (nic == ip_on) for nic in ("lo", "ens5", "eth7")}
    return replace(make_config(resources, vip=OVERLAY_IP), interfaces=interfaces, options=options)


def test_interface_rules_are_copied_and_the_ip_stays_on_its_interface() -> None:
    rule = parameter_set("r", "interface=ens5", "n1")
    config = make_node(STOCK_VIP.replace("</primitive>", f"{rule}</primitive>"), "ens5")
    commands = make_planner(config, RUNNING).plan_join().commands
    (update,) = (command[-1] for command in commands if 'name="nic"' in command[-1])
    assert [
        (section.get("score"), [each.get("value") for each in section.iterfind(".//*[@value]")])
        for section in ET.fromstring(update)  # noqa: S314
    ] == [("-INFINITY", ["eth0"]), (None, ["eth7"]), ("1", ["n1", "ens5"])]
    assert "--force-start nic=ens5" in format_commands(commands)
    assert "nic=eth7" not in format_commands(commands)
    assert "ip address" not in format_commands(commands)


@pytest.mark.parametrize(
    ("nic", "marker", "options"), [("ens5", "", {"nic": "lo"}), ("lo", "9999 + vip", {})]
)
def test_new_or_resumed_interface_change_starts_before_it_removes_the_old_address(
    nic: str, marker: str, options: dict[str, str]
) -> None:
    config = make_node(make_overlay(nic), "ens5", **options)
    text = format_commands(make_planner(config, RUNNING, marker).plan_join().maintenance_commands)
    steps = "--force-start", f"ip address delete {ADDRESS} dev ens5", "--refresh"
    assert sorted(steps, key=text.index) == list(steps)
    assert ('value="lo"' in text, "group" in text) == (not marker, False)


@pytest.mark.parametrize("options", [{}, {"nic": "ens5"}])
def test_existing_interface_changes_only_on_request(options: dict[str, str]) -> None:
    config = make_node(make_overlay("ens5"), "ens5", **options)
    assert not make_planner(config, RUNNING).plan_join().maintenance_commands


def test_interface_that_this_node_lacks_is_refused() -> None:
    with pytest.raises(SetupError, match="no network interface named eth9"):
        make_planner(make_node(make_overlay("lo"), "lo", nic="eth9"), RUNNING).plan_join()


@pytest.mark.parametrize(
    ("resources", "nic"),
    [
        (make_overlay("lo"), "ens5"),
        (make_overlay("lo", make_converted_resource(STOCK_VIP)), "eth7"),
        (STOCK_VIP, "eth7"),
    ],
    ids=["new", "restored", "resumed"],
)
def test_leave_moves_the_ip_to_the_interface_of_aws_vpc_move_ip(resources: str, nic: str) -> None:
    assert list(remove_resources(make_node(resources, "lo"), "aws-vpc-move-ip"))[-2:] == [
        ["ip", "address", "add", ADDRESS, "dev", nic],
        ["ip", "address", "delete", ADDRESS, "dev", "lo"],
    ]


@pytest.mark.parametrize(("nic", "needs_rule"), [("eth7", False), ("enp39s0", True)])
def test_leave_adds_a_rule_on_a_node_that_lacks_the_interface(nic: str, needs_rule: bool) -> None:
    config = make_node(STOCK_VIP.replace("eth7", nic), "")
    text = format_commands(make_planner(config, {"vip": "n2"}, leave="").plan_leave([]).commands)
    assert ('value="n1"' in text and 'name="interface" value="ens5"' in text) == needs_rule


def test_leave_probes_with_the_interface_of_this_node() -> None:
    rule = parameter_set("r", "interface=enp39s0", "n2")
    converted = make_converted_resource(STOCK_VIP.replace("</primitive>", f"{rule}</primitive>"))
    config = make_node(make_overlay("eth7", converted), "eth7")
    (replacement,) = make_planner(config, RUNNING, leave="").plan_leave([]).replacements
    assert get_parameters(replacement)["interface"] == "eth7"


def test_interface_change_after_a_failed_start_prints_the_repair() -> None:
    config = make_node(make_overlay("eth9"), "", nic="lo")
    with pytest.raises(SetupError, match=r'--replace .*value="lo".*--cleanup --resource vip-local'):
        make_planner(config, {"vip": "n1"}).plan_join()
