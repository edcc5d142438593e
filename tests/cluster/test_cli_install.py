"""The CLI works outside the checkout, after each installation that docs/deploy.md describes.

The sandbox has no network. So pip replaces pipx, and the dependencies come from this environment.
"""

import shlex
import subprocess
import sys

import pytest

from tests.cluster.harness.procedures import Procedure, install_agents
from tests.cluster.harness.scenario import ONE_MOVE, scenario
from tests.cluster.harness.terminal import Terminal
from tests.deploy.releases import clone_working_tree
from tests.docs.pages import read_blocks

GIT_ADDRESS = "https://git.example.com/eip-arbiter.git"


def run_pip(folder, command, *arguments):
    options = "--quiet", "--no-deps", "--no-build-isolation", "--no-index"
    pip = [sys.executable, "-m", "pip", command, *options, *arguments]
    subprocess.run(pip, cwd=folder, check=True, timeout=200)


def install_cli(cluster, folder, start):
    """Install the CLI with a documented command, and return the folder that has its packages."""
    clone, target = clone_working_tree(folder / "clone"), folder / "packages"
    run_pip(clone, "wheel", "--wheel-dir=dist/release", "./cli")
    command = Procedure(cluster, "deploy.md", "Install the CLI").find(start)
    *_, source = shlex.split(command.replace(GIT_ADDRESS, clone.as_uri()))
    run_pip(clone, "install", f"--target={target}", source)
    clone.rename(folder / "moved")
    return target


@pytest.mark.parametrize(
    "start", ["pipx install dist/", 'pipx install "git+'], ids=["wheel", "git"]
)
@scenario("web", migrates_from="awseip", downtime_seconds=20, **ONE_MOVE)
def test_installed_cli_joins_a_cluster_and_switches_it_over(cluster, tmp_path, start):
    packages = install_cli(cluster, tmp_path, start)
    terminal = Terminal(cluster.environment, cluster.log, cluster.client.network)

    def run(command):
        return terminal.run_on_workstation(f"cd /; {command}\n", PYTHONPATH=str(packages))

    where = f"{shlex.quote(sys.executable)} -c 'import eip_arbiter_cli as m; print(m.__file__)'"
    assert str(packages) in run(where)
    (join,) = read_blocks("getting-started.md", "3. Add the cluster")
    install_agents(cluster, run(join.text))
    cluster.run("eip-agent setup --yes", cluster.active)
    cluster.has_arbiter = True
    cluster.wait_until_ready()
    run(f"eip-arbiter switchover web --to {cluster.standby} --yes")
    cluster.wait_until_served(cluster.standby)
