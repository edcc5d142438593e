"""What `eip-agent setup` proposes. The real `pcs` and `crm` run it in tests/cluster."""

from __future__ import annotations

import base64
import shlex
import xml.etree.ElementTree as ET
from argparse import Namespace
from typing import Any

import pytest
from eip_agent.tools.setup.plan import (
    ElsewhereError,
    Plan,
    RefusedError,
    Situation,
    former,
    parameters,
)

ELASTIC = {
    "address": "203.0.113.1",
    "allocation_id": "eipalloc-1",
    "private_ip_index": 0,
    "active_node": "",
}
OVERLAY = {"address": "10.99.0.10", "allocation_id": "rtb-1,rtb-2:10.99.0.10/32", "active_node": ""}
ALERT = '<alerts><alert id="a" path="/usr/lib/eip-agent/eip-agent-alert"/></alerts>'


def primitive(name: str, kind: str, **given: str) -> str:
    pairs = "".join(f'<nvpair id="{name}-{k}" name="{k}" value="{v}"/>' for k, v in given.items())
    provider = "eip-arbiter" if kind == "eip" else "heartbeat"
    inner = f'<instance_attributes id="{name}-i">{pairs}</instance_attributes>'
    agent = f'class="ocf" provider="{provider}" type="{kind}"'
    return f'<primitive id="{name}" {agent}>{inner}</primitive>'


def plan(resources: str, **addresses: dict[str, Any]) -> Plan:
    cib = f"<cib><configuration><resources>{resources}</resources>{ALERT}</configuration></cib>"
    return Plan(ET.fromstring(cib), list(addresses), addresses, "pcs", "ens5", {}, "web")  # noqa: S314


def proposed(it: Plan) -> list[str]:
    return [shlex.join(command[1:8]) for command in it.coming(it.service())]


def test_addresses_of_a_bare_cluster_form_one_group() -> None:
    assert proposed(plan("", eip=ELASTIC, vip=OVERLAY))[2:] == [
        "resource create vip-local ocf:heartbeat:IPaddr2 ip=10.99.0.10 cidr_netmask=32 nic=ens5",
        "resource group add service eip vip",
        "resource group add service vip-local --after vip",
    ]


def test_fencing_and_plain_clones_are_no_service() -> None:
    others = f'<primitive id="f" class="stonith"/><clone id="c">{primitive("ping", "ping")}</clone>'
    assert plan(others + primitive("app", "Dummy"), eip=ELASTIC).service() == "app"


def test_an_ipaddr2_of_the_users_own_is_enough() -> None:
    group = f'<group id="web">{primitive("ip", "IPaddr2", ip="10.99.0.10")}</group>'
    assert not [each for each in proposed(plan(group, vip=OVERLAY)) if "local" in each]


@pytest.mark.parametrize(
    ("old", "to_type"),
    [
        (
            primitive("res_ip", "aws-vpc-move-ip", ip="10.99.0.10", routing_table="rtb-1,rtb-2"),
            "join web --address 10.99.0.10 --resource res_ip --route-table rtb-1",
        ),
        (
            primitive("vip", "aws-vpc-move-ip", ip="10.99.0.10", routing_table="rtb-1,rtb-3"),
            "--resource vip --route-table rtb-1 --route-table rtb-3",
        ),
        (primitive("vip", "awseip", elastic_ip="203.0.113.9"), "--address 203.0.113.9"),
        ("".join(primitive(n, "aws-vpc-move-ip", ip="10.99.0.10") for n in "ab"), "Make them one"),
    ],
    ids=["another id", "a table that the arbiter lacks", "another address", "two for one"],
)
def test_an_old_agent_that_does_not_match_is_refused(old: str, to_type: str) -> None:
    with pytest.raises(RefusedError, match=to_type):
        plan(old, vip=OVERLAY).refuse_other_movers()


def test_the_old_agent_of_another_address_is_left_alone() -> None:
    it = plan(primitive("other", "awseip", elastic_ip="203.0.113.9"), eip=ELASTIC)
    it.refuse_other_movers()
    assert [command[3] for command in it.coming("none")] == ["eip"]


def test_a_new_aws_vpc_move_ip_gets_all_tables_and_the_interface() -> None:
    ours = primitive("vip", "eip") + primitive("vip-local", "IPaddr2", nic="eth1")
    it = plan(ours, vip=OVERLAY)
    assert parameters(it.successor("vip", "aws-vpc-move-ip")) == {
        "ip": "10.99.0.10",
        "routing_table": "rtb-1,rtb-2",
        "interface": "eth1",
    }
    with pytest.raises(RefusedError, match="that awseip can move"):
        it.successor("vip", "awseip")


def test_who_leaves_to_nothing_keeps_the_overlay_address_on_the_interface() -> None:
    it = plan(primitive("vip", "eip") + primitive("vip-local", "IPaddr2"), vip=OVERLAY)
    assert [command[-1] for command in it.leaving("nothing")] == ["vip"]


def replaced(old: str) -> str:
    pair = f'<nvpair name="eip-agent-replaced" value="{base64.b64encode(old.encode()).decode()}"/>'
    return primitive("vip", "eip").replace(
        "</primitive>", f"<meta_attributes>{pair}</meta_attributes></primitive>"
    )


def test_the_old_agent_comes_back_with_the_tables_of_today() -> None:
    it = plan(replaced(primitive("vip", "aws-vpc-move-ip", routing_table="rtb-1")), vip=OVERLAY)
    assert parameters(it.successor("vip", ""))["routing_table"] == "rtb-1,rtb-2"


@pytest.mark.parametrize("old", [primitive("vip", "../../x"), primitive("other", "awseip"), "<"])
def test_a_meta_attribute_cannot_name_any_agent(old: str) -> None:
    assert former(plan(replaced(old)).find("vip")) is None


@pytest.mark.parametrize(
    ("to", "index", "said"), [("", 0, "--leave nothing"), ("awseip", 1, "private_ip_address=")]
)
def test_nobody_leaves_to_less_than_they_think(to: str, index: int, said: str) -> None:
    with pytest.raises(RefusedError, match=said):
        plan(primitive("eip", "eip"), eip={**ELASTIC, "private_ip_index": index}).successor(
            "eip", to
        )


def on_n1(it: Plan, running: dict[str, str], mark: str = "", **asked: Any) -> Situation:
    """`running`: by resource, its node. With a `mark`, the cluster is in maintenance mode."""
    shown = "".join(
        f'<resource id="{name}" role="Started"><node name="{node}"/></resource>'
        for name, node in running.items()
    )
    pair = f'<nvpair name="eip-agent-setup" value="{mark}"/>'
    begun = (
        f'<nodes><node uname="n1"><instance_attributes>{pair}</instance_attributes></node></nodes>',
        '<crm_config><nvpair name="maintenance-mode" value="true"/></crm_config>',
    )
    it.cib[0].extend([ET.fromstring(each) for each in begun if mark])  # noqa: S314
    root = ET.fromstring(f"<r><resources>{shown}</resources></r>")  # noqa: S314
    arguments = Namespace(**{"service": None, "leave": None, "yes": True, **asked})
    return Situation(it, root, {"node_names": {}}, "n1", 10_000, arguments)


def typed(commands: list[list[str]]) -> str:
    return "\n".join(map(shlex.join, commands))


def test_a_service_that_came_later_is_tied_to_the_address_on_request() -> None:
    both = plan(primitive("eip", "eip") + primitive("app", "Dummy"), eip=ELASTIC)
    assert not on_n1(both, {"eip": "n1", "app": "n1"}).coming().before
    steps = on_n1(both, {"eip": "n1", "app": "n1"}, service="app").coming()
    assert "colocation add app with eip" in typed(steps.before)
    with pytest.raises(RefusedError, match="several nodes"):
        on_n1(both, {"eip": "n1", "app": "n2"}, service="app").coming()


def test_who_turns_back_half_way_out_gets_the_address_tied_again() -> None:
    steps = on_n1(
        plan(primitive("app", "Dummy"), eip=ELASTIC), {"app": "n1"}, "9999 - eip"
    ).coming()
    assert "colocation add app with eip" in typed(steps.before)


def test_each_node_hands_over_its_own_addresses_and_the_last_one_ends_the_agent() -> None:
    two = plan(primitive("a", "eip") + primitive("b", "eip"), a=ELASTIC, b=OVERLAY)
    steps = on_n1(two, {"a": "n1", "b": "n2"}, leave="nothing").leaving([["farewell"]])
    assert [c[-1] for c in steps.before if "delete" in c] == ["a"]
    assert (steps.elsewhere, ["farewell"] in steps.after) == (["n2"], False)
    with pytest.raises(ElsewhereError, match="n2 is the active node"):
        on_n1(two, {"a": "n2", "b": "n2"}, leave="nothing").leaving([])


def test_a_service_that_is_down_may_start_again_on_the_way_out() -> None:
    steps = on_n1(plan(primitive("eip", "eip"), eip=ELASTIC), {}, leave="awseip").leaving([])
    assert ('type="awseip"' in typed(steps.before), steps.running) == (True, [])


def test_a_stopped_resource_is_not_taken_over() -> None:
    old = plan(primitive("eip", "awseip", elastic_ip="203.0.113.1"), eip=ELASTIC)
    with pytest.raises(RefusedError, match="eip is not running"):
        on_n1(old, {}).coming()


def test_only_a_person_ends_the_maintenance_of_an_old_setup() -> None:
    def old(*, yes: bool) -> Situation:
        return on_n1(plan(primitive("eip", "eip"), eip=ELASTIC), {}, "1 none eip", yes=yes)

    assert "maintenance-mode=false" in typed(old(yes=False).coming().after)
    with pytest.raises(RefusedError, match="more than an hour ago"):
        old(yes=True).coming()


def test_on_a_new_cluster_pacemaker_starts_the_address_itself() -> None:
    """So that a refusal of EC2 does not leave a first boot in maintenance mode."""
    steps = on_n1(plan("", eip=ELASTIC), {}).coming()
    assert ("--force-start" in typed(steps.before), steps.running) == (False, [])


@pytest.mark.parametrize("service", ["app", "multiple-active-app"])
def test_address_needs_ties_whatever_the_service_is_named(service: str) -> None:
    it = plan(primitive("eip", "eip") + primitive(service, "Dummy"), eip=ELASTIC)
    situation = Situation(it, ET.Element("crm_mon"), {}, "n1", 0, Namespace())
    assert situation._is_left("eip", service)  # noqa: SLF001
