"""Tests for the takeover simulations of setup and the doctor, with the real shells and scheduler.

A CIB file stands in for the live cluster. Every run of setup checks that this file is unchanged.
"""

from __future__ import annotations

import os
import shlex
import shutil
import xml.etree.ElementTree as ET
from argparse import Namespace
from pathlib import Path

import pytest
from eip_agent.config import Settings
from eip_agent.pacemaker.cib import Cib
from eip_agent.tools.doctor.resource_checks import check_takeovers
from eip_agent.tools.setup import main, procedure
from eip_agent.tools.setup.plan import Plan

from tests.support.agent.cibs import cib, clone, group, op_history, primitive
from tests.support.agent.doctor_runner import DoctorRunner, format_problems
from tests.support.agent.fake_commands import FakeCommands
from tests.support.prerequisites import require

ADDRESSES = {
    "eip": {"address": "203.0.113.1", "allocation_id": "eipalloc-1", "active_node": ""},
    "read": {"address": "203.0.113.2", "allocation_id": "eipalloc-2", "active_node": ""},
    "vip": {"address": "10.99.0.10", "allocation_id": "rtb-1:10.99.0.10/32", "active_node": ""},
}


def build_stock_ip(name: str) -> str:
    agent, key = ("aws-vpc-move-ip", "ip") if name == "vip" else ("awseip", "elastic_ip")
    return (
        f"<primitive id='{name}' class='ocf' provider='heartbeat' type='{agent}'>"
        f"<instance_attributes id='{name}-i'><nvpair id='{name}-ip' name='{key}'"
        f" value='{ADDRESSES[name]['address']}'/></instance_attributes></primitive>"
    )


def colocate(name: str, other: str, score: str = "INFINITY", role: str = "Started") -> str:
    return (
        f"<rsc_colocation id='{name}-on-{other}' rsc='{name}' with-rsc='{other}' score='{score}'"
        f" with-rsc-role='{role}'/>"
    )


def order(first: str, then: str, action: str = "start") -> str:
    return (
        f"<rsc_order id='{first}-before-{then}' first='{first}' first-action='{action}'"
        f" then='{then}' then-action='start'/>"
    )


def prefer(name: str, node: str, score: int) -> str:
    return f"<rsc_location id='{name}-{node}' rsc='{name}' node='{node}' score='{score}'/>"


def build_cluster(
    resources: str, constraints: str = "", options: str = "", nodes: int = 2, stickiness: int = 1000
) -> str:
    """Return a CIB in which nothing has started yet, and n1 has the best promotion score."""
    text = cib(
        resources,
        constraints=constraints,
        options=f"dc-version=2.1.5 {options}",
        nodes={f"n{number + 1}": "" for number in range(nodes)},
        transient={"n1": "master-db=150", "n2": "master-db=100"},
    )
    defaults = (
        "<rsc_defaults><meta_attributes id='defaults'><nvpair id='stickiness'"
        f" name='resource-stickiness' value='{stickiness}'/></meta_attributes></rsc_defaults>"
    )
    return text.replace("</configuration>", f"{defaults}</configuration>")


APP, EIP, FS = primitive("app"), build_stock_ip("eip"), primitive("fs")
# Real databases have one monitor for each role, which Pacemaker cancels when the role changes.
DB = clone(primitive("db", kind="Stateful"), "promotable=true").replace(
    "</operations>", "<op id='db-main' name='monitor' interval='9s' role='Promoted'/></operations>"
)
FENCE = "<primitive id='fence' class='stonith' type='fence_dummy'/>"
VIP_RULE = colocate("vip", "c", "2000", "Promoted")
DRBD_RULES = (
    colocate("fs", "c", role="Promoted")
    + order("c", "fs", "promote")
    + colocate("app", "fs")
    + order("fs", "app")
)
SET_RULE = (
    "<rsc_colocation id='all' score='INFINITY'><resource_set id='set'><resource_ref id='fs'/>"
    "<resource_ref id='eip'/><resource_ref id='app'/></resource_set></rsc_colocation>"
)
HANA = build_cluster(DB + build_stock_ip("vip"), VIP_RULE)
DRBD = build_cluster(DB + FS + APP, DRBD_RULES, stickiness=100)
OPT_IN = build_cluster(
    APP, prefer("app", "n1", 100) + prefer("app", "n2", 50), "symmetric-cluster=false"
)
GROUP = build_cluster(group(EIP, APP))
READ_REPLICA = build_cluster(
    DB + EIP + build_stock_ip("read"),
    colocate("eip", "c", "2000", "Promoted") + colocate("read", "c", "2000", "Unpromoted"),
)
BUNDLE = build_cluster(
    "<bundle id='b'><docker image='db' replicas='2' promoted-max='1'/>"
    f"<network control-port='3123'/>{primitive('db', kind='Stateful')}</bundle>"
).replace(
    "</nodes>",
    "<node id='b-0' uname='b-0' type='remote'><instance_attributes id='guest'>"
    "<nvpair id='score' name='master-db' value='9'/></instance_attributes></node></nodes>",
)

# Each entry has the CIB, the IP resources and the value of `--with`.
HEALTHY = {
    "hana": (HANA, "vip", None),
    "drbd": (DRBD, "eip", "app"),
    "opt-in": (OPT_IN, "eip", "app"),
    "promotable": (build_cluster(DB), "eip", "c"),
    "bundle": (BUNDLE, "eip", "b"),
    "fencing": (build_cluster(group(EIP, APP) + FENCE, "", "stonith-enabled=true"), "eip", None),
    "three-nodes": (build_cluster(group(FS, APP), nodes=3, stickiness=0), "eip", "web"),
    "resource-set": (build_cluster(FS + EIP + APP, SET_RULE), "eip", None),
    "read-replica": (READ_REPLICA, "eip read", None),
    "clone": (build_cluster(clone(APP) + EIP, colocate("eip", "c")), "eip", None),
    "disabled-member": (
        build_cluster(group(EIP, APP, primitive("job", "target-role=Stopped"))),
        "eip",
        None,
    ),
}

# Plans that look harmless, but let the added resource decide where the others can run.
STICKY_LOCAL_PLAN = """
pcs resource create vip-local ocf:heartbeat:IPaddr2 ip=10.99.0.10 cidr_netmask=32 nic=eth0
pcs constraint colocation add vip-local with vip id=vip-local-with-vip
pcs constraint order vip-local then vip id=vip-local-then-vip
crm_resource --force-start --resource vip-local
"""
SERVICE_FOLLOWS_IP_PLAN = """
crm configure primitive eip ocf:eip-arbiter:eip op monitor interval=10s meta multiple-active=block
crm configure colocation app-with-eip inf: app eip
crm configure order eip-then-app Mandatory: eip app
crm_resource --force-start --resource eip
"""


class SetupRunner:
    """Runs setup on n1. `applied` records the plans that setup would have run on the cluster."""

    def __init__(
        self, folder: Path, patch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
    ) -> None:
        self.folder, self._patch, self._capsys = folder, patch, capsys
        self.live = folder / "live.xml"
        self.applied: list[Plan] = []
        self.commands = FakeCommands(folder, patch)
        self.commands.install("crm_node", "echo n1")
        for shell, pattern in (("pcs", "resource create"), ("crm", "configure primitive")):
            require(shell, available=shutil.which(shell) is not None)
            # The project's resource agent is not installed, which the shells accept only by force.
            force = f'case "$*" in *"{pattern}"*) set -- --force "$@" ;; esac'
            self.commands.install(shell, f'{force}\nexec {shutil.which(shell)} "$@"')
        status = {"addresses": ADDRESSES, "node_names": {}}
        patch.setenv("CIB_file", str(self.live))
        patch.setattr(os, "geteuid", lambda: 0)
        patch.setattr(procedure, "_LOCK_PATH", str(folder / "lock"))
        patch.setattr(procedure, "_acquire_lock", os.close)
        patch.setattr(procedure.Setup, "_query_agent_status", lambda _: status)
        patch.setattr(procedure.Setup, "_check_agents_ready", lambda *_: None)
        patch.setattr(procedure.Setup, "_apply", lambda _, plan, _lock: self.applied.append(plan))

    def start(self, text: str, ips: str = "eip") -> Cib:
        """Start all resources, and make the result the live CIB."""
        self._settings = Settings(resources=tuple(ips.split()))
        stopped = Cib(self._settings, str(self.folder), "live", ET.fromstring(text))  # noqa: S314
        stopped.timeout_seconds = 120
        return stopped.save_as("live", stopped.converge(()).root)

    def use_plan(self, text: str) -> None:
        plan = Plan([shlex.split(line) for line in text.strip().splitlines()])
        self._patch.setattr(procedure.Setup, "_create_plan", lambda _: plan)

    def run(self, **options: object) -> tuple[int, str]:
        """Run `eip-agent setup --yes`, and return its exit status and output."""
        unset = dict.fromkeys(("leave", "service", "dry_run", "accept_unknown"))
        unset["force"] = False
        arguments = Namespace(**{**unset, "shell": "crm", "option": [], "yes": True, **options})
        before = self.live.read_text()
        status = main.run_setup(self._settings, arguments)
        assert self.live.read_text() == before
        return status, "".join(self._capsys.readouterr())


@pytest.fixture
def runner(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> SetupRunner:
    return SetupRunner(tmp_path, monkeypatch, capsys)


@pytest.mark.parametrize(
    ("text", "ip", "plan", "expected"),
    [
        (HANA, "vip", STICKY_LOCAL_PLAN, "If db is demoted on n1: vip would be separated from db"),
        (DRBD, "eip", SERVICE_FOLLOWS_IP_PLAN, "If db is demoted on n1: app would be Stopped"),
        (OPT_IN, "eip", SERVICE_FOLLOWS_IP_PLAN, "As soon as setup ends, app would be Stopped"),
    ],
    ids=["hana", "drbd", "opt-in"],
)
def test_harmful_plan_is_refused_before_any_change(
    runner: SetupRunner, text: str, ip: str, plan: str, expected: str
) -> None:
    runner.start(text, ip)
    runner.use_plan(plan)
    status, output = runner.run(accept_unknown=True)
    assert f"harmful  {expected}" in output, output
    assert (status, runner.applied) == (procedure.EXIT_FAILED, [])


@pytest.mark.parametrize(
    ("text", "is_applied"), [(DRBD, True), (OPT_IN, False)], ids=["later", "now"]
)
def test_force_overrides_only_harm_at_a_later_takeover(
    runner: SetupRunner, text: str, is_applied: bool
) -> None:
    runner.start(text)
    runner.use_plan(SERVICE_FOLLOWS_IP_PLAN)
    status, output = runner.run(force=True)
    assert "harmful  " in output
    assert (status == 0, bool(runner.applied)) == (is_applied, is_applied)


@pytest.mark.parametrize("name", HEALTHY)
def test_healthy_cluster_is_accepted(runner: SetupRunner, name: str) -> None:
    text, ips, service = HEALTHY[name]
    live = runner.start(text, ips)
    assert not format_problems(list(check_takeovers(live)))
    status, output = runner.run(service=service)
    assert (status, len(runner.applied)) == (0, 1), output
    assert "passed   If n1 returns from standby mode" in output


def test_result_is_unknown_if_no_node_can_take_over(runner: SetupRunner) -> None:
    live = runner.start(build_cluster(EIP))
    live.with_attributes("live", {"n2": {"standby": "on"}})
    status, output = runner.run()
    assert "unknown  No node would take over eip" in output
    assert (status, runner.applied) == (procedure.EXIT_FAILED, [])


def test_service_in_maintenance_is_unknown_but_not_a_fault(runner: SetupRunner) -> None:
    live = runner.start(build_cluster(DB + EIP, colocate("eip", "c", "2000", "Promoted")))
    meta = live.root.findall(".//clone/meta_attributes")[0]
    ET.SubElement(meta, "nvpair", id="maintenance", name="maintenance", value="true")
    assert not list(check_takeovers(live.save_as("live", live.root)))
    assert "unknown  The service of eip is unmanaged" in runner.run()[1]


def measure_dry_run(runner: SetupRunner) -> float:
    """Return the CPU seconds that a successful dry run and its commands use on the HANA cluster."""
    started = sum(os.times()[:4])
    status, output = runner.run(dry_run=True, shell="pcs")  # noqa: S604 - the --shell option
    assert (status, runner.applied) == (0, []), output
    assert "passed   If db is demoted on n1" in output
    return sum(os.times()[:4]) - started


@pytest.mark.timeout(300)
def test_dry_run_with_400_resources_costs_less_than_twice_as_much_as_with_two(
    runner: SetupRunner,
) -> None:
    live = runner.start(HANA, "vip")
    small_cluster_seconds = measure_dry_run(runner)
    for name in (f"other{number}" for number in range(398)):
        live.root.findall("configuration/resources")[0].append(ET.XML(primitive(name)))
        for history, rc in zip(live.root.iter("lrm_resources"), (0, 7), strict=True):
            history.append(ET.XML(op_history(name, task="monitor", rc=rc)))
    # Without recurring monitors and with a digest of their parameters, they need no actions.
    for element in live.root.findall("configuration/resources/primitive[@type='Dummy']"):
        element[:] = []
    for operation in live.root.iter("lrm_rsc_op"):
        operation.attrib.setdefault("op-digest", "f2317cad3d54cec5d7d7aa7d0bf35cf8")
    live.save_as("live", live.root)
    assert measure_dry_run(runner) / small_cluster_seconds < 2


@pytest.mark.parametrize("failing", ["--node-fail", "--op-inject"])
def test_unknown_result_needs_more_than_yes(runner: SetupRunner, failing: str) -> None:
    runner.start(build_cluster(EIP))
    runner.use_plan("crm_resource --force-start --resource eip")
    real = shutil.which("crm_simulate", path="/usr/sbin:/usr/bin")
    script = f'case "$*" in *{failing}*) exit 1 ;; esac\nexec {real} "$@"'
    runner.commands.install("crm_simulate", script)
    runner.commands.install("crm_resource", f"echo started >> {runner.live}")
    status, output = runner.run()
    assert (status, runner.applied) == (procedure.EXIT_FAILED, [])
    assert "pass --accept-unknown" in output
    assert runner.run(accept_unknown=True)[0] == 0
    assert runner.applied


@pytest.mark.parametrize(("options", "leave"), [("maintenance-mode=true", None), ("", "nothing")])
def test_resuming_and_leaving_are_not_blocked(
    runner: SetupRunner, options: str, leave: str | None
) -> None:
    runner.start(build_cluster(EIP, options=options))
    runner.use_plan("cibadmin --fails-in-a-simulation")
    assert runner.run(leave=leave)[0] == 0
    assert runner.applied


def test_tools_use_the_copy_in_a_shell_with_a_shadow_cib(
    runner: SetupRunner, monkeypatch: pytest.MonkeyPatch
) -> None:
    live = runner.start(GROUP)
    monkeypatch.setenv("CIB_shadow", "operator")
    assert 'id="web"' in live.run("cibadmin", "--query").output


@pytest.mark.parametrize(
    ("resources", "rules", "ip", "missing"),
    [
        (primitive("vip-local"), VIP_RULE + colocate("vip-local", "vip"), "vip", "db"),
        (FS + APP, DRBD_RULES + colocate("app", "eip") + order("eip", "app"), "eip", "app"),
    ],
    ids=["hana", "drbd"],
)
def test_doctor_fails_if_ip_would_stay_on_demoted_node(
    runner: SetupRunner, resources: str, rules: str, ip: str, missing: str
) -> None:
    runner.start(build_cluster(DB + primitive(ip) + resources, rules + prefer(ip, "n1", 1)))
    with pytest.MonkeyPatch.context() as patch:
        findings = DoctorRunner(runner.folder, patch).run(runner.live.read_text(), resources=ip)
    expected = f"if db is demoted on n1, {ip} would run on n1 without {missing}"
    assert f"failure: Service of {ip}: {expected}" in format_problems(findings)
