"""What `test_terraform_and_ansible.py` shares with other tests."""

from __future__ import annotations

from pathlib import Path

from eip_agent import __version__

from tests.cluster.harness import IP_RESOURCE
from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.terminal import Terminal
from tests.deploy.releases import COMMITS, commit, run_git
from tests.deploy.terraform import prepare_terraform
from tests.docs.pages import REAL_ACCOUNT, read_blocks
from tests.support.ansible import prepare_control_node, write_program

PAGE = "terraform-and-ansible.md"
TRIAL = "Start a trial"
NEXT_VERSION = "99.0.0"
VERSION_FILES = (
    "galaxy.yml",
    "layers/core/python/eip_arbiter/__init__.py",
    "node_agent/src/eip_agent/__init__.py",
)


class Workstation:
    """A home directory with the page's files, which have the cluster's IDs."""

    def __init__(self, cluster: Cluster, home: Path, ansible: str = "current") -> None:
        self.home, self._terminal = home, Terminal(cluster.environment, cluster.log)
        hosts = cluster.standby, cluster.active
        pids = {name: cluster.machines.node(name).pid for name in hosts}
        self._variables = prepare_terraform(home) | prepare_control_node(home, pids, ansible)
        self._variables["TF_CLI_ARGS_apply"] = "-auto-approve"
        # The AWS CLI in Debian 12 is too old to read AWS_ENDPOINT_URL.
        wrapper = '#!/bin/sh\nexec /usr/bin/aws --endpoint-url "$AWS_ENDPOINT_URL" "$@"\n'
        write_program(home / "bin/aws", wrapper)
        (home / "group_vars").mkdir()
        settings = f"eip_agent_settings: {{endpoint_url: '{cluster.aws.endpoint_url}'}}"
        (home / "group_vars/web.yml").write_text(settings)
        for block in read_blocks(PAGE, TRIAL):
            if block.mark.startswith("file "):
                text = block.text.replace("my-node-role", cluster.world.role)
                (home / block.mark.removeprefix("file ")).write_text(text)
        address, (n1, n2) = cluster.world.addresses[IP_RESOURCE], cluster.world.nodes.values()
        self.edit("web.tf", "eipalloc-0123456789abcdef0", address.allocation_id)
        self.edit("web.tf", "i-0123456789abcdef0", n1.instance_id)
        self.edit("web.tf", "i-0fedcba9876543210", n2.instance_id)

    def edit(self, name: str, old: str, new: str) -> None:
        text = (self.home / name).read_text()
        assert old in text
        (self.home / name).write_text(text.replace(old, new))

    def run(self, script: str) -> str:
        return self._terminal.run_on_workstation(f"cd\n{script}\n", **self._variables)

    def find_commands(self, section: str) -> str:
        (block,) = (each for each in read_blocks(PAGE, section) if each.mark == REAL_ACCOUNT)
        return block.text

    def follow(self, section: str) -> str:
        return self.run(self.find_commands(section))

    def activate(self) -> None:
        """Migrate the cluster in one run, with the fallback."""
        self.edit("web.tf", "= false", "= true")
        self.edit("site.yml", "trial", "active")
        self.follow(TRIAL)

    def prepare_leaving(self) -> None:
        self.edit("site.yml", "active", "absent")
        (self.home / "web.tf").unlink()
        main = self.home / "main.tf"
        main.write_text(main.read_text().partition("resource ")[0])

    def pin(self, old_version: str, new_version: str) -> None:
        for name in ("web.tf", "requirements.yml"):
            self.edit(name, self._find_ref(old_version), self._find_ref(new_version))

    def _find_ref(self, version):
        if version == __version__:
            return "main"
        name = COMMITS.get(version, "next")
        return run_git("rev-parse", name, cwd=self.home / "repository").strip()

    def publish_next_version(self) -> Path:
        """Commit a newer version on a branch of the repository, and return the repository."""
        repository = self.home / "repository"
        run_git("checkout", "--quiet", "-b", "next", cwd=repository)
        for name in VERSION_FILES:
            self.edit(f"repository/{name}", __version__, NEXT_VERSION)
        commit(repository)
        return repository


def expect_version(cluster: Cluster, version: str) -> None:
    cluster.wait_until_ready()
    assert {node["agent_version"] for node in cluster.read_status()["nodes"]} == {version}
    assert f"has version {version}" in cluster.run_cli("doctor", "web").stdout
