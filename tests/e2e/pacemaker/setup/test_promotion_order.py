"""Tests the promotion order of setup and the doctor against the real scheduler's transitions."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from argparse import Namespace
from pathlib import Path

import pytest
from eip_agent.config import Settings
from eip_agent.pacemaker.cib import Cib
from eip_agent.pacemaker.constraints import find_reachable
from eip_agent.pacemaker.crm_mon import find_running_nodes
from eip_agent.pacemaker.promotion_order import MissingOrder, find_missing_orders
from eip_agent.tools.doctor.resource_checks import check_resource
from eip_agent.tools.setup.configuration import Configuration
from eip_agent.tools.setup.plan import Plan, Planner

from tests.support.agent.cibs import cib, clone, group, primitive
from tests.support.agent.doctor_cibs import build_eip

ADDRESSES = {
    "eip": {"address": "203.0.113.1", "allocation_id": "eipalloc-1", "active_node": ""},
    "vip": {"address": "10.99.0.10", "allocation_id": "rtb-1:10.99.0.10/32", "active_node": ""},
}
STATEFUL = primitive("db", kind="Stateful")
DB, EIP, APP = clone(STATEFUL, "promotable=true notify=true"), build_eip(), primitive("app")
BUNDLE = (
    "<bundle id='c'><docker image='db' replicas='2' promoted-max='1'/>"
    f"<network control-port='3123'/>{STATEFUL}</bundle>"
)
STOCK_VIP = (
    "<primitive id='vip' class='ocf' provider='heartbeat' type='aws-vpc-move-ip'>"
    "<instance_attributes id='i'><nvpair id='ip' name='ip' value='10.99.0.10'/>"
    "</instance_attributes></primitive>"
)
NOT_PROMOTABLE = {"master-db": "-INFINITY"}


def colocate(name: str, other: str = "c", role: str = "Promoted", score: str = "INFINITY") -> str:
    return (
        f"<rsc_colocation id='{name}-{role}-{other}' rsc='{name}' with-rsc='{other}'"
        f" with-rsc-role='{role}' score='{score}'/>"
    )


def order(first: str, then: str, options: str = "") -> str:
    """Return an order between two actions, such as "promote c" and "start eip"."""
    (first_action, first_id), (then_action, then_id) = first.split(), then.split()
    return (
        f"<rsc_order id='{first_id}-{then_id}' first='{first_id}' first-action='{first_action}'"
        f" then='{then_id}' then-action='{then_action}' {options}/>"
    )


def resource_set(name: str, options: str = "") -> str:
    return f"<resource_set id='{name}-set' {options}><resource_ref id='{name}'/></resource_set>"


FOLLOWS, FINITE = colocate("eip"), colocate("eip", score="2000")
APP_AFTER_PROMOTION = colocate("app") + order("promote c", "start app")
COLOCATED_SETS = resource_set("eip") + resource_set("c", "role='Promoted'")
ORDERED_SETS = resource_set("c", "action='promote'") + resource_set("eip", "action='start'")


@pytest.fixture(autouse=True)
def _skip_validation(permissive_schemas: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Skip the slow schema validation. `test_takeovers.py` runs the same commands with it."""
    monkeypatch.setenv("PCMK_schema_directory", str(permissive_schemas))


class Cluster:
    """A running two-node cluster in a file. The database is promoted on n1."""

    def __init__(self, folder: Path, resources: str, constraints: str, ip: str = "eip") -> None:
        self.ip = ip
        root = ET.XML(cib(resources, constraints=constraints, nodes={"n1": "", "n2": ""}))
        stopped = Cib(Settings(resources=(ip,)), str(folder), "stopped", root)
        stopped.timeout_seconds = 120
        self._primary, replica = ("c-0", "c-1") if BUNDLE in resources else ("n1", "n2")
        scores = {self._primary: {"master-db": "150"}, replica: {"master-db": "100"}}
        self._settle(stopped.with_attributes("scored", scores))

    def _settle(self, changed: Cib) -> None:
        self.cib = changed.save_as("live", changed.converge(()).root)

    def plan(self, service: str = "", leave: str | None = None, program: str = "pcs") -> Plan:
        config = Configuration(self.cib.root, [self.ip], ADDRESSES, program, "eth0")
        arguments = Namespace(service=service, leave=leave, yes=True)
        planner = Planner(config, self.cib.status, {"node_names": {}}, "n1", 1, arguments)
        return planner.plan_join() if leave is None else planner.plan_leave([])

    def apply(self, plan: Plan) -> None:
        for program, *arguments in plan.commands:
            options = ["-f", self.cib.path] if program == "pcs" else []
            if "ocf:eip-arbiter:eip" in arguments:
                options.append("--force")  # The resource agent is not installed here.
            if "--refresh" in arguments:
                history = f"//lrm_resource[@id='{arguments[-1]}']"
                self.cib.run("cibadmin", "--delete-all", "--force", "--xpath", history)
            elif program != "crm_resource":  # Starting and probing need a running cluster.
                self.cib.run(program, *options, *arguments)
        self._settle(self.cib)

    def list_constraints(self) -> list[dict[str, str]]:
        return [entry.attrib for entry in self.cib.root.iterfind("configuration/constraints/*")]

    def list_warnings(self) -> list[str]:
        """Return the remediation of each warning of the doctor."""
        findings = check_resource(self.cib, self.ip, ())
        return [finding.remediation for finding in findings if finding.level == "warning"]

    def is_started_after_promotion(self, name: str) -> bool:
        """Move the promoted role, and return True if the resource's start waits for that move."""
        return self.is_waiting_during_move(f"{name}_start_0", "promote")

    def is_waiting_during_move(self, key: str, operation: str) -> bool:
        """Move the promoted role, and return True if the action `key` waits for `operation`."""
        demoted = self.cib.with_attributes("demoted", {self._primary: NOT_PROMOTABLE})
        graph = demoted.run_transition("moved").read_graph()  # A loop makes this call fail.
        waits_for = [
            (action.attrib["id"], earlier.attrib["id"])
            for synapse in graph
            for action in synapse.iterfind("action_set/*")
            for earlier in synapse.iterfind("inputs/trigger/*")
        ]
        (then,) = graph.iterfind(f"*/action_set/rsc_op[@operation_key='{key}']")
        (first,) = graph.iterfind(f"*/action_set/rsc_op[@operation='{operation}']")
        return first.attrib["id"] in find_reachable([then.attrib["id"]], waits_for)


# Each case has the resources and the constraints.
UNORDERED = {
    "direct": (DB + EIP, FOLLOWS),
    "finite score": (DB + EIP, FINITE),
    "read-only IP": (DB + EIP, colocate("eip", role="Unpromoted")),
    "avoids the primary": (DB + EIP, colocate("eip", score="-INFINITY")),
    "legacy names": (f"<master id='c'>{STATEFUL}</master>{EIP}", colocate("eip", role="Master")),
    "bundle": (BUNDLE + EIP, FOLLOWS),
    "group": (DB + group(EIP, APP), colocate("web")),
    "later member is ordered": (
        DB + group(EIP, APP),
        colocate("web") + order("promote c", "start app"),
    ),
    "indirect": (DB + EIP + APP, APP_AFTER_PROMOTION + colocate("eip", "app", "Started")),
    "sets": (
        DB + EIP,
        f"<rsc_colocation id='s' score='INFINITY'>{COLOCATED_SETS}</rsc_colocation>",
    ),
    "after the clone's start": (DB + EIP, FOLLOWS + order("start c", "start eip")),
    "only the stop is ordered": (
        DB + EIP,
        FOLLOWS + order("demote c", "stop eip", "symmetrical='false'"),
    ),
    "chain through a resource that stays": (
        DB + EIP + APP,
        FOLLOWS
        + "<rsc_location id='l' rsc='app' node='n1' score='INFINITY'/>"
        + order("promote c", "start app", "kind='Optional'")
        + order("start app", "start eip"),
    ),
}
ORDERED = {
    **{
        kind: (DB + EIP, FOLLOWS + order("promote c", "start eip", f"kind='{kind}'"))
        for kind in ("Mandatory", "Optional", "Serialize")
    },
    "reverse of a stop order": (DB + EIP, FOLLOWS + order("stop eip", "demote c")),
    "sets": (DB + EIP, f"{FOLLOWS}<rsc_order id='s'>{ORDERED_SETS}</rsc_order>"),
    "group": (DB + group(EIP, APP), colocate("web") + order("promote c", "start web")),
    "earlier member": (DB + group(APP, EIP), APP_AFTER_PROMOTION),
    "chain": (DB + EIP + APP, FOLLOWS + APP_AFTER_PROMOTION + order("start app", "start eip")),
    "chain through a restart": (
        DB + EIP + APP,
        FOLLOWS + order("promote c", "start app") + order("start app", "start eip"),
    ),
}
OPPOSITE_ORDERS = {
    "direct": order("start eip", "promote c"),
    "optional": order("start eip", "promote c", "kind='Optional'"),
    "before the clone's start": order("start eip", "start c", "kind='Optional'"),
    "reverse of a stop order": order("demote c", "stop eip"),
    "chain": order("start eip", "start app") + order("start app", "promote c"),
}


@pytest.mark.parametrize("case", UNORDERED)
def test_setup_adds_a_missing_order_without_maintenance_mode(tmp_path: Path, case: str) -> None:
    cluster = Cluster(tmp_path, *UNORDERED[case])
    assert not cluster.is_started_after_promotion("eip")
    plan = cluster.plan()
    assert not plan.maintenance_commands
    assert plan.commands[0][:2] == ["crm_resource", "--wait"]
    cluster.apply(plan)
    assert cluster.is_started_after_promotion("eip")
    assert not cluster.plan().commands


@pytest.mark.parametrize("case", ORDERED)
def test_existing_order_is_sufficient(tmp_path: Path, case: str) -> None:
    cluster = Cluster(tmp_path, *ORDERED[case])
    assert cluster.is_started_after_promotion("eip")
    assert not find_missing_orders(cluster.cib.root, ["eip"])


@pytest.mark.parametrize("case", OPPOSITE_ORDERS)
def test_opposite_order_causes_a_warning_instead_of_a_loop(tmp_path: Path, case: str) -> None:
    cluster = Cluster(tmp_path, DB + EIP + APP, FOLLOWS + OPPOSITE_ORDERS[case])
    expected = MissingOrder("c", "eip", would_loop=True)
    assert find_missing_orders(cluster.cib.root, ["eip"]) == [expected]
    plan = cluster.plan()
    assert not [command for command in plan.commands if "order" in command]
    assert expected.describe() in plan.preamble


@pytest.mark.parametrize(
    "constraints",
    [
        pytest.param(colocate("eip", role="Started"), id="any instance"),
        pytest.param(
            colocate("c", "eip", "Started").replace("/>", " rsc-role='Promoted'/>"),
            id="role follows the IP",
        ),
    ],
)
def test_ip_that_does_not_depend_on_a_role_needs_no_order(constraints: str) -> None:
    assert not find_missing_orders(ET.XML(cib(DB + EIP, constraints=constraints)), ["eip"])


@pytest.mark.parametrize(
    ("resources", "constraints", "service", "leave"),
    [
        pytest.param(DB, "", "c", "nothing", id="new"),
        pytest.param(DB + APP, APP_AFTER_PROMOTION, "app", "nothing", id="new, indirect"),
        pytest.param(DB + group(APP), colocate("web"), "web", "nothing", id="new, in a group"),
        pytest.param(DB + STOCK_VIP, colocate("vip", score="2000"), "", "", id="migrated"),
    ],
)
def test_overlay_ip_is_ordered_by_one_setup_and_restored_by_leave(
    tmp_path: Path, resources: str, constraints: str, service: str, leave: str
) -> None:
    cluster = Cluster(tmp_path, resources, constraints, "vip")
    original = cluster.list_constraints()
    cluster.apply(cluster.plan(service))
    assert cluster.is_started_after_promotion("vip")
    assert cluster.is_started_after_promotion("vip-local")
    assert not cluster.plan(service).commands
    cluster.apply(cluster.plan(leave=leave))
    assert cluster.list_constraints() == original


def test_new_overlay_ip_stays_on_its_interface_until_the_demotion_ends(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, DB, "", "vip")
    cluster.apply(cluster.plan("c"))
    assert cluster.is_waiting_during_move("vip-local_stop_0", "demote")


def create_overlay_ip_without_demotion_order(folder: Path) -> Cluster:
    """Return a cluster whose overlay IP lacks the demotion order."""
    cluster = Cluster(folder, DB, "", "vip")
    cluster.apply(cluster.plan("c"))
    delete = ["cibadmin", "--delete", "--xpath", "//rsc_order[@first-action='demote']"]
    cluster.apply(Plan(final_commands=[delete]))
    return cluster


@pytest.mark.parametrize("service", ["", "c"])
def test_setup_adds_the_demotion_order_to_an_existing_ip(tmp_path: Path, service: str) -> None:
    cluster = create_overlay_ip_without_demotion_order(tmp_path)
    assert not cluster.is_waiting_during_move("vip-local_stop_0", "demote")
    assert "Run: eip-agent setup" in cluster.list_warnings()
    cluster.apply(cluster.plan(service))
    assert cluster.is_waiting_during_move("vip-local_stop_0", "demote")
    assert "Run: eip-agent setup" not in cluster.list_warnings()
    assert not cluster.plan(service).commands


@pytest.mark.parametrize("service", ["", "c"])
@pytest.mark.parametrize("actions", [("demote c", "stop vip"), ("stop vip-local", "demote c")])
def test_order_of_the_operator_replaces_the_demotion_order(
    tmp_path: Path, actions: tuple[str, str], service: str
) -> None:
    cluster = create_overlay_ip_without_demotion_order(tmp_path)
    xml = order(*actions, "symmetrical='false'")
    create = ["cibadmin", "--create", "--scope", "constraints", "--xml-text", xml]
    cluster.apply(Plan(final_commands=[create]))
    assert not cluster.plan(service).commands


@pytest.mark.parametrize("program", ["pcs", "crm"])
def test_order_does_not_keep_the_ip_stopped_if_nothing_is_promoted(
    tmp_path: Path, program: str
) -> None:
    cluster = Cluster(tmp_path, DB + EIP, FINITE)
    cluster.apply(cluster.plan(program=program))
    assert cluster.is_started_after_promotion("eip")
    lagging = cluster.cib.with_attributes("lagging", {"n2": NOT_PROMOTABLE})
    assert find_running_nodes(lagging.converge(["--node-fail=n1"]).status, "eip") == {"n2"}
