"""What `test_lifecycle.py` shares with other tests."""

from __future__ import annotations

from tests import ROOT
from tests.packages.conftest import Packages
from tests.packages.distributions import FORCE_DEBIAN
from tests.packages.overlay_container import OverlayContainer

CONFIG = "/etc/eip-agent/eip-agent.conf"
DPKG = ("dpkg", "--no-triggers", "--force-confold")
RPM = ("rpm", "--nodeps", *FORCE_DEBIAN)
STRICT_UMASK = ("sh", "-c", 'umask 077; exec "$@"', "sh")
SYSTEM_PATHS = (
    "/var/lib/dpkg/",
    "/var/log/",
    "/var/lib/rpm",
    "/root/.rpmdb",
    "/etc/",
    "/usr/bin/systemctl",
)
"""Paths that the package managers, user creation and the fake systemctl write to."""
OCF_FOLDER = "/usr/lib/ocf/resource.d/eip-agent"
RESOURCE_AGENTS = {f"{OCF_FOLDER}/Dummy", f"{OCF_FOLDER}/OverlayIP"}
"""These files must outlast the package. Pacemaker cannot stop a resource without its script."""


def install(machine: OverlayContainer, manager: str, packages: Packages) -> None:
    if manager == "deb":
        machine.run(*STRICT_UMASK, *DPKG, "--install", packages.deb)
    else:
        machine.run(*STRICT_UMASK, *RPM, "--upgrade", "--oldpackage", packages.rpm)


def assert_resource_agents_work(machine, paths=RESOURCE_AGENTS):
    """Assert that both are current, that any user can read their metadata, and that they stop."""
    script = (ROOT / "node_agent/ocf/floating-ip").read_bytes()
    for path in paths:
        assert machine.path(path).read_bytes() == script
        assert machine.run("stat", "-c", "%U %a", OCF_FOLDER, path).stdout == "root 755\n" * 2
        name = path.rpartition("/")[2]
        show = "crm_resource", "--show-metadata", f"ocf:eip-agent:{name}"
        assert f'name="{name}"' in machine.run("runuser", "-u", "nobody", "--", *show).stdout
        variables = "OCF_RESOURCE_INSTANCE=eip", "OCF_RESKEY_ip=192.0.2.1", "OCF_RESKEY_nic=lo"
        for action in ("start", "stop"):
            machine.run("env", *variables, path, action)
