"""What `test_rename_overlay_agent.py` shares with other tests."""

import pytest
from eip_agent import __version__

from tests import ROOT
from tests.deploy.releases import export_previous_release
from tests.support.real_cluster.upgrade import (
    deploy,
    find_upgrade_command,
    install_agent,
)


@pytest.fixture
def previous(tmp_path):
    return export_previous_release(tmp_path / "previous", "0.10.0")


def upgrade(cluster):
    deploy(cluster, ROOT)
    command = find_upgrade_command(cluster)
    for node in cluster.nodes:
        install_agent(cluster, node, command, __version__)
