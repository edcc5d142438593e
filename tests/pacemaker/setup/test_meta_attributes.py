"""After `setup`, the commands of pcs and crmsh still undo each other."""

from __future__ import annotations

import subprocess

import pytest

from tests.support.agent.setup_cluster import (
    IP,
    build_primitive,
    build_set,
    install_resource_agents,
)
from tests.support.agent.setup_examples import (
    EIP,
    WEB,
    cluster,  # noqa: F401
    group,
)

# ruff: noqa: F811 - the tests' parameter is the imported fixture


@pytest.fixture
def shell(tmp_path):
    """Run a script that sees the package's resource agents."""
    folder = tmp_path / "shell"
    folder.mkdir()
    mount = f"mount --bind {install_resource_agents(folder)} /usr/lib/ocf && export HOME={folder}"

    def run(script):
        command = ["unshare", "--mount", "--net", "sh", "-c", f"{mount} && {script}"]
        subprocess.run(command, stdin=subprocess.DEVNULL, check=True, timeout=300)

    return run


@pytest.mark.parametrize("name", ["eip", "service"])
def test_pcs_enables_what_crmsh_has_stopped(cluster, shell, name):
    def build_meta(owner):
        return build_set("meta_attributes", f"{owner}-meta", {"target-role": "Started"})

    eip = build_primitive(
        "eip", "heartbeat:awseip", build_meta("eip"), elastic_ip=IP, allocation_id="eipalloc-0a"
    )
    cluster.start(group(build_meta("service"), eip, WEB))
    assert cluster.run_setup() == 0
    assert len(cluster.read().findall(f".//resources//*[@id='{name}']/meta_attributes")) == 1
    shell(f"crm resource stop {name} && pcs -f {cluster.path} resource enable {name}")
    assert cluster.read().findall(".//nvpair[@value='Stopped']") == []
    shell(f"crm resource maintenance {name} on && crm resource meta {name} delete maintenance")
    assert cluster.read().findall(".//nvpair[@name='maintenance']") == []


def test_accepted_finding_adds_no_second_set_and_ends_with_leaving(cluster):
    cluster.start(EIP)
    assert cluster.run_setup() == 0
    (pairs,) = cluster.read().iterfind(".//primitive/meta_attributes")
    assert "eip-agent-accept-no-application" in [pair.get("name") for pair in pairs]
    assert cluster.run_setup(leave=True) == 0
    assert cluster.read().findall(".//primitive/meta_attributes") == []
