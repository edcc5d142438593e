"""Tests where Pacemaker places the resources after the commands of `eip-agent setup` have run.

The real cluster shells change a CIB file, and the real scheduler then simulates a takeover.
"""

from __future__ import annotations

import os
import subprocess
import xml.etree.ElementTree as ET
from pathlib import Path

import pytest
from eip_agent.pacemaker.crm_mon import find_assigned_nodes
from eip_agent.tools.setup.add_resources import add_resources, resolve_service
from eip_agent.tools.setup.configuration import Configuration
from eip_agent.tools.setup.remove_resources import build_replacement

from tests.support.agent.cibs import cib, clone, group, primitive
from tests.support.agent.doctor_cibs import build_meta

ADDRESSES = {
    "eip": {"address": "203.0.113.1", "allocation_id": "eipalloc-1"},
    "vip": {"address": "10.99.0.10", "allocation_id": "rtb-1:10.99.0.10/32"},
}
DATABASE = clone(primitive("db", kind="Stateful"), "promotable=True")
WITH_PROMOTED = "<rsc_colocation id='p' rsc='{}' with-rsc='c' with-rsc-role='Promoted' score='{}'/>"
STOCK_AGENT = "class='ocf' provider='suse' type='aws-vpc-move-ip'"
LIVE_MIGRATION = (
    "<meta_attributes id='shared'><nvpair id='shared-a' name='allow-migrate' value='yes'/>"
    "<nvpair id='shared-t' name='migration-threshold' value='7'/></meta_attributes>"
)


@pytest.fixture(autouse=True)
def _defer_validation(permissive_schemas: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Skip the slow schema validation of each command. `CibFile.set_up` validates the result."""
    monkeypatch.setenv("PCMK_schema_directory", str(permissive_schemas))


class CibFile:
    """A two-node cluster in a file. The database, if there is one, is promoted on n1."""

    def __init__(
        self,
        folder: Path,
        resources: str,
        constraints: str = "",
        *,
        default: str,
        options: str = "",
    ) -> None:
        scores = {"n1": "master-db=150", "n2": "master-db=100"}
        nodes = {"n1": "", "n2": ""}
        text = cib(
            resources, constraints=constraints, options=options, nodes=nodes, attributes=scores
        )
        self.path = folder / "cib.xml"
        defaults = f"<rsc_defaults>{build_meta('defaults', default)}</rsc_defaults>"
        self.path.write_text(text.replace("</constraints>", f"</constraints>{defaults}"))
        self.run_scheduler()

    def run(self, *command: str) -> str:
        folder = str(self.path.parent)
        variables = {
            **os.environ,
            "CIB_file": str(self.path),
            "CIB_shadow_dir": folder,
            "HOME": folder,
        }
        result = subprocess.run(
            command, env=variables, capture_output=True, text=True, input="", check=False
        )
        assert result.returncode == 0, result
        return result.stdout

    def run_scheduler(self) -> None:
        """Run two transitions, because a promotion's dependents can move one transition later."""
        for _ in range(2):
            self.run("crm_simulate", "-S", "-x", str(self.path), "-O", str(self.path))

    def plan(self, name: str, service: str, shell: str) -> list[list[str]]:
        config = Configuration(ET.parse(self.path).getroot(), [name], ADDRESSES, shell, "eth0")  # noqa: S314
        commands = add_resources(config, resolve_service(config, service))
        return [command for command in commands if "alert" not in command]

    def set_up(self, name: str, service: str = "none", shell: str = "pcs") -> None:
        for program, *arguments in self.plan(name, service, shell):
            options = ["-f", str(self.path)] if program == "pcs" else []
            if "ocf:eip-arbiter:eip" in arguments:
                options.append("--force")  # The resource agent is not installed here.
            self.run(program, *options, *arguments)
        self.run("env", "-u", "PCMK_schema_directory", "crm_verify", "-V", "-x", str(self.path))
        assert self.plan(name, service, shell) == []
        self.run_scheduler()

    def change_n1(self, attribute: str, value: str) -> None:
        self.run("crm_attribute", "--node=n1", "--name", attribute, f"--update={value}")
        self.run_scheduler()

    def locate(self, *names: str) -> set[str]:
        """Return the nodes of the resources. A stopped resource contributes an empty string."""
        status = ET.fromstring(self.run("crm_mon", "-1", "--output-as=xml"))  # noqa: S314
        return {" ".join(find_assigned_nodes(status, name)) for name in names}

    def get_meta(self, resource: str, name: str) -> str:
        return self.run("crm_resource", "--resource", resource, "--meta", "-g", name).strip()


def test_converted_ip_with_finite_colocation_follows_takeover(tmp_path: Path) -> None:
    resources = f"{DATABASE}<primitive id='vip' {STOCK_AGENT}/>"
    constraint = WITH_PROMOTED.format("vip", 2000)
    cluster = CibFile(tmp_path, resources, constraint, default="resource-stickiness=1000")
    cluster.set_up("vip")
    assert cluster.locate("db", "vip", "vip-local") == {"n1"}
    cluster.change_n1("master-db", "-9000")
    assert cluster.locate("db", "vip", "vip-local") == {"n2"}


def test_new_ip_and_service_move_together_with_promoted_disk(tmp_path: Path) -> None:
    resources = DATABASE + group(primitive("fs"), primitive("app"))
    constraint = WITH_PROMOTED.format("fs", "INFINITY")
    cluster = CibFile(tmp_path, resources, constraint, default="resource-stickiness=100")
    cluster.set_up("eip", "web")
    assert cluster.locate("db", "app", "eip") == {"n1"}
    cluster.change_n1("master-db", "-INFINITY")
    assert cluster.locate("db", "app", "eip") == {"n2"}
    cluster.run("crm_resource", "--ban", "--resource=eip", "--node=n2")
    cluster.change_n1("master-db", "50")
    assert cluster.locate("db", "app", "eip") == {"n1"}


@pytest.mark.parametrize(("shell", "ip"), [("pcs", "eip"), ("crm", "vip")])
def test_new_ip_runs_in_opt_in_cluster_and_does_not_fail_back(
    tmp_path: Path, shell: str, ip: str
) -> None:
    app = primitive("app", "target-role=Started")
    allowed = "".join(
        f"<rsc_location id='on-{n}' rsc='app' node='{n}' score='0'/>" for n in ("n1", "n2")
    )
    cluster = CibFile(
        tmp_path, app, allowed, default="target-role=Stopped", options="symmetric-cluster=No"
    )
    cluster.set_up(ip, "app", shell)
    assert cluster.locate("app", ip) == {"n1"}
    cluster.change_n1("standby", "on")
    cluster.change_n1("standby", "off")
    assert cluster.locate("app", ip) == {"n2"}


@pytest.mark.parametrize(
    ("ip", "other"),
    [
        (f"{{agent}}>{LIVE_MIGRATION}", "<meta_attributes id-ref='shared'/>"),
        ("{agent}><meta_attributes id-ref='shared'/>", LIVE_MIGRATION),
        ("template='t'>", LIVE_MIGRATION),
    ],
    ids=["shares its set", "refers to a set", "template"],
)
def test_converted_ip_keeps_meta_attributes_except_live_migration(
    tmp_path: Path, ip: str, other: str
) -> None:
    agent = "class='ocf' provider='heartbeat' type='awseip'"
    resources = (
        f"<template id='t' {agent}>{other}</template><primitive id='other' template='t'/>"
        f"<primitive id='eip' {ip.format(agent=agent)}</primitive>"
    )
    cluster = CibFile(tmp_path, resources, default="allow-migrate=true")
    cluster.set_up("eip")
    assert cluster.get_meta("eip", "allow-migrate") == "false"
    assert cluster.get_meta("eip", "migration-threshold") == "7"
    assert cluster.get_meta("other", "allow-migrate") == "yes"
    config = Configuration(ET.parse(cluster.path).getroot(), ["eip"], ADDRESSES, "pcs")  # noqa: S314
    restored = build_replacement(config, "eip", "")
    assert restored is not None
    assert ET.canonicalize(ET.tostring(restored)) in ET.canonicalize(f"<r>{resources}</r>")
