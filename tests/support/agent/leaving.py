"""What `test_leave.py` shares with other tests."""

from __future__ import annotations

from eip_agent.setup import SetupError
from eip_agent.setup.probes import ec2_checks

from tests.support.agent.setup_cluster import (
    NODES,
)
from tests.support.agent.setup_examples import (
    group,
)


def migrate(cluster, *members):
    """Set up a group, and return its configuration."""
    cluster.start(group(*members))
    assert cluster.run_setup() == 0
    cluster.changes.clear()
    return cluster.describe_configuration()


def assert_still_set_up(cluster, configuration):
    assert cluster.describe_configuration() == configuration
    assert (cluster.enabled_agents, cluster.dummy_files) == (set(NODES), {("eip", "n1")})
    assert cluster.actions == []


def deny_ec2(monkeypatch, cluster, node):
    def check(*_):
        if cluster.node == node:
            raise SetupError("lacks ec2:AssociateAddress")

    monkeypatch.setattr(ec2_checks, "check", check)
