"""A simulated failure moves only the resources that can affect the service."""

import copy

import pytest
from eip_agent.pacemaker import manager, unrelated

from tests.pacemaker.clusters import APP, EIP, build, started
from tests.support.agent.cibs import cib, colocate, locate, primitive

OTHER = primitive("other")
SET = "<resource_set id='s'><resource_ref id='{}'/><resource_ref id='eip'/></resource_set>"
ORDER = "<rsc_order id='o' first='app' then='eip'/>"
FENCE = "<primitive id='app' class='stonith' type='fence_aws'/>"
CASES = {
    "no constraint": (build(EIP + APP + OTHER), {"app", "other"}),
    "location": (build(EIP + APP + OTHER, locate("app", "n2")), {"app", "other"}),
    "order": (build(EIP + APP + OTHER, ORDER), {"other"}),
    "set": (
        build(EIP + APP + OTHER, f"<rsc_order id='o'>{SET.format('app')}</rsc_order>"),
        {"other"},
    ),
    "chain": (build(EIP + APP + OTHER, ORDER, colocate("other", "app", score="-5")), set()),
    "fence device": (build(EIP + FENCE + OTHER), {"other"}),
    "three nodes": (build(EIP + OTHER, nodes={"n3": ""}), set()),
    "capacity": (cib(EIP + OTHER, options="placement-strategy=balanced"), set()),
}


@pytest.mark.parametrize("case", CASES)
def test_only_unrelated_resources_become_unmanaged(cluster, case):
    text, expected = CASES[case]
    cluster.load(text)
    view = manager.read_view()
    result = unrelated.set_unmanaged(copy.deepcopy(view.configuration.cib), view, "eip")
    resources = result.iterfind("configuration/resources/*")
    unmanaged = {r.get("id") for r in resources if r.findall(".//nvpair[@name='is-managed']")}
    assert unmanaged == expected


@pytest.mark.parametrize(("constraints", "expected"), [((), True), ((ORDER,), False)])
def test_banned_resource_prevents_a_takeover_only_if_it_is_related(cluster, constraints, expected):
    cluster.load(build(EIP + APP, locate("app", "n2"), *constraints, n1=started("eip", "app")))
    assert cluster.would_take_over() is expected
