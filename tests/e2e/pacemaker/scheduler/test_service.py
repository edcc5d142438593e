"""Tests that a floating IP without its service is detected, from real `crm_mon` to the alert."""

from __future__ import annotations

import copy
import json
import time
import xml.etree.ElementTree as ET
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest
from eip_agent.config import Settings
from eip_agent.node_state import NodeState
from eip_agent.pacemaker.cib import Cib
from eip_agent.pacemaker.crm_mon import find_running_nodes, parse_crm_mon
from eip_agent.pacemaker.forecast.updater import ForecastUpdater, predict_live
from eip_agent.pacemaker.service_graph import ServiceGraph
from eip_agent.pacemaker.service_monitor import SERVICE_GRACE_SECONDS, ServiceMonitor, ServiceReader
from eip_agent.report_rules import describe_resource
from eip_agent.state_store import StateStore
from eip_agent.system import REAL_SYSTEM
from eip_agent.task import contain_errors
from eip_agent.tools.break_glass import _build_move_commands, _read_followed_resources
from eip_agent.tools.status import find_service_problems
from eip_arbiter.aws.codec import _decode_report, encode_report
from eip_arbiter.health.checker import ClusterHealth, HealthChecker
from eip_arbiter.health.models import CheckResult
from eip_arbiter.reconciler.alerts import update_alerts
from eip_contract.report import ReasonCode, ResourceState, parse_report

from tests.support import builders
from tests.support.agent.cibs import cib, clone, group, op_history, primitive
from tests.support.agent.offline_cluster import BAN_ON_N2, EIP, TWO_NODES, OfflineCluster
from tests.support.agent.records import update_store

APP, FS = primitive("app"), primitive("fs")
DISABLED_FS = primitive("fs", "target-role=Stopped")
APP_AFTER_FS = "<rsc_order id='order' first='fs' then='app'/>"
PROMOTED, UNPROMOTED = "with-rsc-role='Promoted'", "with-rsc-role='Unpromoted'"


def colocate(dependent: str, primary: str, options: str = "", score: str = "INFINITY") -> str:
    names = f"id='{dependent}-{primary}-{score}' rsc='{dependent}' with-rsc='{primary}'"
    return f"<rsc_colocation {names} score='{score}' {options}/>"


def colocate_sets(*sets: str, sequential: str = "true") -> str:
    text = ""
    for number, names in enumerate(sets):
        members = "".join(f"<resource_ref id='{name}'/>" for name in names.split())
        text += f"<resource_set id='s{number}' sequential='{sequential}'>{members}</resource_set>"
    return f"<rsc_colocation id='sets' score='INFINITY'>{text}</rsc_colocation>"


def build_cib(resources: str, *constraints: str, running: str = "eip") -> str:
    """Return a CIB in which the resources in `running` run on n1, and all others are stopped."""
    nodes = {"n1": "".join(map(op_history, running.split())), "n2": ""}
    return cib(resources, constraints="".join(constraints), nodes=nodes)


def build_takeover(others: str, *constraints: str, meta: str = "", on_n2: str = "") -> str:
    """Return a CIB in which `db` was promoted on n2, while a sticky `eip` stayed on n1."""
    database = clone(primitive("db", kind="Stateful"), f"promotable=true {meta}")
    return cib(
        primitive("eip", "resource-stickiness=3000") + database + others,
        constraints="".join(constraints),
        nodes={
            "n1": op_history("eip") + op_history("db", kind="Stateful"),
            "n2": op_history("db", task="promote", kind="Stateful") + on_n2,
        },
        transient={"n1": "master-db=-9000", "n2": "master-db=150"},
    )


def open_cib(cluster: OfflineCluster, text: str) -> Cib:
    root = ET.fromstring(text)  # noqa: S314 - built by the test
    return Cib(cluster.settings("n1", ("eip",)), str(cluster.scratch), "cib", root)


FOLLOWS_DB = colocate("eip", "c", PROMOTED, "2000")
APP_WITH_EIP = colocate("app", "eip")
CASES = {
    "running": (build_cib(EIP + APP, APP_WITH_EIP, running="eip app"), ""),
    "IP is stopped": (build_cib(EIP + APP, APP_WITH_EIP, running=""), ""),
    "group": (build_cib(group(EIP, FS, APP)), "fs stopped"),
    "IP with service": (build_cib(EIP + APP, colocate("eip", "app")), "app stopped"),
    "common primary": (
        build_cib(EIP + FS + APP, colocate("eip", "fs"), colocate("app", "fs"), running="eip fs"),
        "app stopped",
    ),
    "common clone": (
        build_cib(
            EIP + clone(FS) + APP, colocate("eip", "c"), colocate("app", "c"), running="eip fs"
        ),
        "",
    ),
    "set": (
        build_cib(EIP + FS + APP, colocate_sets("fs eip app"), running="eip fs"),
        "app stopped",
    ),
    "two sets": (
        build_cib(EIP + APP, colocate_sets("app", "eip", sequential="false")),
        "app stopped",
    ),
    "independent set": (build_cib(EIP + APP, colocate_sets("app eip", sequential="false")), ""),
    "set with its own score": (
        build_cib(EIP + APP, colocate_sets("eip app").replace("'s0'", "'s0' score='-INFINITY'")),
        "",
    ),
    "after the stop of a disabled resource": (
        build_cib(
            group(EIP, APP) + DISABLED_FS,
            "<rsc_order id='o' first='fs' first-action='stop' then='eip' then-action='start'/>",
        ),
        "app stopped",
    ),
    "after either of two resources, of which one is disabled": (
        build_cib(
            group(EIP, APP) + DISABLED_FS + primitive("nfs"),
            "<rsc_order id='o'><resource_set id='any' sequential='false' require-all='false'>"
            "<resource_ref id='fs'/><resource_ref id='nfs'/></resource_set>"
            "<resource_set id='then'><resource_ref id='app'/></resource_set></rsc_order>",
            running="eip nfs",
        ),
        "app stopped",
    ),
    "tag": (
        build_cib(EIP + APP, colocate("t", "eip")).replace(
            "</constraints>", "</constraints><tags><tag id='t'><obj_ref id='app'/></tag></tags>"
        ),
        "app stopped",
    ),
    "optional": (build_cib(EIP + APP, colocate("app", "eip", score="50")), ""),
    "apart": (build_cib(EIP + APP, colocate("app", "eip", score="-INFINITY")), ""),
    "same site": (build_cib(EIP + APP, colocate("app", "eip", "node-attribute='site'")), ""),
    "follows replica": (build_takeover("", colocate("eip", "c", UNPROMOTED)), ""),
    "prefers replica": (
        build_takeover("", FOLLOWS_DB, colocate("eip", "c", UNPROMOTED, "4000")),
        "",
    ),
    "any role": (build_takeover("", colocate("eip", "c")), ""),
    "maintenance": (build_takeover("", FOLLOWS_DB, meta="maintenance=true"), "db unmanaged"),
    "demoted": (build_takeover("", FOLLOWS_DB, meta="target-role=Unpromoted"), "db disabled"),
    "after disabled member": (build_cib(group(EIP, DISABLED_FS, APP)), "fs disabled"),
    "before disabled member": (build_cib(group(EIP, APP, DISABLED_FS)), "app stopped"),
    "failed monitor": (
        cib(
            group(EIP, primitive("app", "migration-threshold=1")),
            nodes={"n1": op_history("eip") + op_history("app", task="stop"), "n2": ""},
            transient={"n1": "fail-count-app#monitor_10000=1"},
        ),
        "app failed",
    ),
    "failed start": (
        cib(
            group(EIP, APP),
            nodes={"n1": op_history("eip") + op_history("app", rc=1), "n2": ""},
            transient={"n1": "fail-count-app#start_0=1"},
        ),
        "app failed",
    ),
}


@pytest.mark.parametrize("case", CASES)
def test_missing_service_matches_the_configuration(cluster: OfflineCluster, case: str) -> None:
    text, expected = CASES[case]
    opened = open_cib(cluster, text)
    graph = ServiceGraph(opened.root, opened.status)
    missing = graph.find_missing_part("eip", "n1")
    assert " ".join(missing or ()) == expected
    for instance in graph.observe("eip", ["n1"]).instances:
        assert (instance.state == "running") == (missing is None)


def add_pending(history: str, name: str, task: str) -> str:
    """Return a resource's history with an operation that is still in progress."""
    key = "9:9:0:00000000-0000-0000-0000-000000000000"
    operation = (
        f"<lrm_rsc_op id='{name}_last_0' operation_key='{name}_{task}_0' operation='{task}' "
        f"transition-key='{key}' transition-magic='-1:193;{key}' call-id='-1' rc-code='193' "
        "op-status='-1' interval='0' last-rc-change='1700000100' exec-time='0' queue-time='0'/>"
    )
    return history.replace("_last_0", "_earlier_0").replace("</lrm_r", f"{operation}</lrm_r")


APP_STOPPING = add_pending(op_history("app"), "app", "stop")
APP_PROBING = add_pending(op_history("app", task="stop"), "app", "monitor")
DB_DEMOTING = add_pending(op_history("db", task="promote", kind="Stateful"), "db", "demote")


@pytest.mark.parametrize(
    ("on_n1", "on_n2", "expected"),
    [
        (APP_STOPPING, "", "stopping"),
        (add_pending(op_history("app", task="stop"), "app", "start"), "", "starting"),
        (op_history("app", task="stop", rc=1), "", "failed"),
        (op_history("app"), APP_STOPPING, "running"),
        (APP_STOPPING, op_history("app"), "stopping"),
        (DB_DEMOTING, "", "demoting"),
        (APP_PROBING, "", "unknown"),
        ("", APP_PROBING, "stopped"),
    ],
    ids=[
        "stop",
        "start",
        "failed stop",
        "duplicate stops",
        "duplicate remains",
        "demotion",
        "probe",
        "probe on the peer",
    ],
)
def test_operation_in_progress_counts_only_on_its_own_node(
    cluster: OfflineCluster, on_n1: str, on_n2: str, expected: str
) -> None:
    resources, constraints = EIP + APP, APP_WITH_EIP
    if on_n1 == DB_DEMOTING:
        resources = EIP + clone(primitive("db", kind="Stateful"), "promotable=true")
        constraints = FOLLOWS_DB
    nodes = {"n1": op_history("eip") + on_n1, "n2": on_n2}
    opened = open_cib(cluster, cib(resources, constraints=constraints, nodes=nodes))
    graph = ServiceGraph(opened.root, opened.status)
    assert [each.state for each in graph.observe("eip", ["n1", "n2"]).instances] == [expected]
    assert not graph.observe("eip", ["n2"]).instances  # n1 is lost, and has not been fenced yet.


def run_agent_tasks(cluster: OfflineCluster, text: str) -> NodeState:
    """Return the state of the agent on n1 after the grace period."""
    (cluster.folder / "cib").write_text(text)
    (cluster.folder / "quorum").write_text(TWO_NODES)
    now = time.monotonic()
    system: Any = copy.copy(REAL_SYSTEM)
    system.monotonic = lambda: now
    runtime_files: Any = SimpleNamespace(load=lambda _now: {})
    store = StateStore("n1", builders.N1, runtime_files, system)
    crm_mon = open_cib(cluster, text).crm_mon
    view = parse_crm_mon(crm_mon, "n1", ("eip",))
    update_store(store, poll__crm_mon_xml=crm_mon, pacemaker=view)
    settings = Settings(socket=str(cluster.folder / "agent.sock"))
    forecast = ForecastUpdater(store, settings, predict_live)
    with contain_errors(store, "query_scheduler", forecast.record_error):
        forecast.step()
    monitor = ServiceMonitor(store, ServiceReader(settings.resources).read)
    for _ in range(2):
        now += SERVICE_GRACE_SECONDS + 1
        update_store(store, poll__read_at=now)
        monitor.step()
    return store.snapshot()


def build_report(cluster: OfflineCluster, text: str) -> dict[str, Any]:
    """Return the JSON report of the agent on n1 after the grace period."""
    snapshot = run_agent_tasks(cluster, text)
    state = describe_resource(snapshot, "eip", ResourceState(snapshot.resources.roles["eip"], 0))
    return builders.node_report(resources={"eip": state}).to_detail()


def check_health(detail: dict[str, Any]) -> tuple[ClusterHealth, list[Any]]:
    """Store a report of n1, and return the health and the alerts if it stays the same."""
    resources = parse_report(json.loads(json.dumps(detail))).resources
    report = builders.last_report(1, public_ips=(builders.PUBLIC_IP,))
    report = _decode_report(encode_report(replace(report, resources=resources)))
    # In these tests, whatever keeps the resource off n1 also keeps it off n2.
    standby = builders.standing_by(
        public_ips=(),
        could_run=resources["eip"].could_run,
        reason_code=resources["eip"].reason_code,
    )
    state = builders.snapshot(builders.node(1, report), standby)
    health = HealthChecker(builders.POLICY, lambda: builders.NOW).check_cluster(
        state, CheckResult()
    )
    _, notifications = update_alerts(health, CheckResult(), builders.NOW + 120_000)
    return health, [notification.detail for notification in notifications]


@pytest.mark.parametrize(
    "text",
    [
        build_takeover("", FOLLOWS_DB),
        build_takeover(
            FS + APP,
            colocate("fs", "c", PROMOTED),
            colocate("app", "fs"),
            APP_WITH_EIP,
            on_n2=op_history("fs"),
        ),
    ],
    ids=["IP on the replica", "web server tied to two nodes"],
)
def test_ip_left_behind_by_takeover_is_alerted(cluster: OfflineCluster, text: str) -> None:
    fact = "app is stopped" if APP in text else "db is unpromoted"
    detail = build_report(cluster, text)
    holder = {"addresses": {"eip": {"active_node": "i-1"}}, "node_names": {"i-1": "n1"}}
    assert fact in next(find_service_problems({"report": detail, **holder}))
    health, [alert] = check_health(detail)
    assert (alert["key"], alert["severity"], alert["action"]) == (
        "web/eip/down",
        "critical",
        "doctor",
    )
    assert f"n1 has the floating IP, but {fact} there" in alert["details"]
    assert fact in health.message


@pytest.mark.parametrize(
    "text",
    [
        build_cib(group(EIP, APP) + DISABLED_FS, APP_AFTER_FS),
        build_cib(EIP + DISABLED_FS, colocate("eip", "fs"), running=""),
        build_cib(
            EIP + group(primitive("lvm"), DISABLED_FS, APP),
            colocate("eip", "lvm"),
            running="eip lvm",
        ),
        build_cib(
            EIP + group(primitive("lvm"), APP) + DISABLED_FS,
            colocate("eip", "lvm"),
            APP_AFTER_FS,
            running="eip lvm",
        ),
    ],
    ids=["group member waits", "IP waits", "in the followed group", "followed group waits"],
)
def test_disabled_resource_is_not_alerted(cluster: OfflineCluster, text: str) -> None:
    health, alerts = check_health(build_report(cluster, text))
    assert (health.severity, alerts) == ("info", [])
    assert "not running on n1. The resource fs is disabled" in health.message


@pytest.mark.parametrize("running", ["eip app", ""])
def test_forecast_names_the_service_that_the_ip_follows(
    cluster: OfflineCluster, running: str
) -> None:
    ban = BAN_ON_N2.format("app").replace("avoid", "cli-ban-app-on-n2")
    order = "<rsc_order id='order' first='eip' then='app'/>"
    text = build_cib(EIP + APP, colocate("eip", "app"), order, ban, running=running)
    result = cluster.predict(text, holder="n1")
    assert (result.could_run, result.reason_code) == (
        False,
        ReasonCode.DEPENDENCY_BANNED_BY_COMMAND,
    )
    assert cluster.predict(text.replace(ban, ""), holder="n1").could_run is True


def test_followed_service_is_known_although_the_simulation_fails(cluster: OfflineCluster) -> None:
    cluster.commands.install("crm_simulate", "exit 1")
    snapshot = run_agent_tasks(cluster, build_takeover("", FOLLOWS_DB))
    assert snapshot.forecast.placements["eip"].could_run is None
    assert snapshot.services.get("eip").follows == ("c",)


@pytest.mark.parametrize("service", ["app", "db"])
def test_break_glass_moves_the_service_with_its_ip(cluster: OfflineCluster, service: str) -> None:
    database = clone(primitive("db", kind="Stateful"), "promotable=true")
    promoted = op_history("db", task="promote", kind="Stateful")
    text = cib(
        EIP + primitive("app", "resource-stickiness=INFINITY") + database,
        constraints=FOLLOWS_DB if service == "db" else colocate("eip", "app"),
        nodes={
            "n1": op_history("eip") + op_history("app") + promoted,
            "n2": op_history("db", kind="Stateful"),
        },
        transient={"n1": "master-db=10000", "n2": "master-db=100"},
    )
    (cluster.folder / "cib").write_text(text)
    before = open_cib(cluster, text)
    follows = _read_followed_resources(before.settings)["eip"]
    view = parse_crm_mon(before.crm_mon, "n2", ("eip", *follows))
    before.run("sh", "-c", _build_move_commands(view, "eip", follows)[0])
    status = before.run_transition("after").status
    assert find_running_nodes(status, "eip") == find_running_nodes(status, service) == {"n2"}


def test_unknown_service_is_a_warning_and_not_an_outage(cluster: OfflineCluster) -> None:
    detail = build_report(cluster, build_cib(EIP, running="eip"))
    detail["resources"]["eip"]["missing_service"] = {"resource": "eip", "state": "unknown"}

    health, _ = check_health(detail)

    assert health.severity == "warning"
    assert "cannot determine whether the service of eip is running" in health.message
