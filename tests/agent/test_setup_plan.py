"""What `eip-agent setup` proposes. The real `pcs` and `crm` run it in tests/cluster."""

from __future__ import annotations

import shlex
import xml.etree.ElementTree as ET

import pytest
from eip_agent.setup.plan import Plan, RefusedError, parameters

ELASTIC = {"public_ip": "203.0.113.1", "allocation_id": "eipalloc-1"}
OVERLAY = {"public_ip": "10.99.0.10", "allocation_id": "rtb-1,rtb-2:10.99.0.10/32"}
ALERT = '<alerts><alert id="a" path="/usr/lib/eip-agent/eip-agent-alert"/></alerts>'


def primitive(name: str, kind: str, **given: str) -> str:
    pairs = "".join(f'<nvpair id="{name}-{k}" name="{k}" value="{v}"/>' for k, v in given.items())
    provider = "eip-arbiter" if kind == "eip" else "heartbeat"
    inner = f'<instance_attributes id="{name}-i">{pairs}</instance_attributes>'
    return f'<primitive id="{name}" class="ocf" provider="{provider}" type="{kind}">{inner}</primitive>'


def plan(resources: str, **addresses: dict[str, str]) -> Plan:
    cib = f"<cib><configuration><resources>{resources}</resources>{ALERT}</configuration></cib>"
    return Plan(ET.fromstring(cib), list(addresses), addresses, "pcs", "ens5")  # noqa: S314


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
            "--address 10.99.0.10 --resource res_ip --route-table rtb-1 --route-table rtb-2",
        ),
        (
            primitive("vip", "aws-vpc-move-ip", ip="10.99.0.10", routing_table="rtb-1,rtb-3"),
            "--resource vip --route-table rtb-1 --route-table rtb-3",
        ),
        (primitive("vip", "awseip", elastic_ip="203.0.113.9"), "--address 203.0.113.9"),
    ],
    ids=["another id", "a table that the arbiter lacks", "another address"],
)
def test_an_old_agent_that_does_not_match_is_refused(old: str, to_type: str) -> None:
    with pytest.raises(RefusedError, match=to_type):
        list(plan(old, vip=OVERLAY).coming("none"))


def test_the_old_agent_of_another_address_is_left_alone() -> None:
    it = plan(primitive("other", "awseip", elastic_ip="203.0.113.9"), eip=ELASTIC)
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
    assert [command[-1] for command in it.leaving("nothing")] == ["vip", "a"]
