"""Enabling and disabling the quorum device with `eip-agent setup`, on a cluster without pcsd.

The tests are consecutive steps on one running cluster.
"""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest
from eip_agent.tools.doctor.cluster import QDEVICE_UNIT_PATH

from tests.e2e.cluster.migration import Migration
from tools.lab.environment import install, real_cluster
from tools.lab.quorum_device import CLONE, DB, OUTVOTED, add_services, read_service_history

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(600)]

COROSYNC_CONF = "/etc/corosync/corosync.conf"


class QuorumMigration(Migration):
    """A `two_node` cluster, with a record of its initial configuration and IP moves."""

    def __post_init__(self) -> None:
        self.cluster = self.env.cluster
        self.initial_config = self.read_config()
        self.since, self.moves = time.monotonic(), self.list_moves()

    def run_setup(self, node: str, *arguments: str, status: int = 0) -> str:
        exit_code, output = self.run_command(node, "eip-agent", "setup", *arguments)
        print(f"[{node}]# eip-agent setup {' '.join(arguments)}\n{output}[exit {exit_code}]")  # noqa: T201
        assert exit_code == status
        return output

    def read_quorum_flags(self, node: str) -> set[str]:
        output = self.run_command(node, "corosync-quorumtool", "-s")[1]
        return set(output.partition("Flags:")[2].splitlines()[0].split())

    def read_policy(self) -> str:
        return self.run_command("n1", "crm_attribute", "-Gq", "-n", "no-quorum-policy")[1].strip()

    def read_config(self) -> list[str]:
        files = [self.run_command(node, "cat", COROSYNC_CONF)[1] for node in self.cluster.nodes]
        return [
            *files,
            self.read_policy(),
            self.run_command("n1", "cibadmin", "-Qo", "constraints")[1],
        ]

    def assert_undisturbed(self) -> None:
        self.cluster.run("n1", ["crm_resource", "--wait"])
        for service, instances in ((DB, 1), (CLONE, 2)):
            history = read_service_history(self.cluster, service, self.since)
            assert (history.stops, history.starts, len(history.running)) == ([], [], instances)
        assert self.list_moves() == self.moves


@pytest.fixture(scope="module")
def migration() -> Iterator[QuorumMigration]:
    with real_cluster() as env:
        install(env)
        add_services(env.cluster)
        # With this policy, a moment without quorum would stop the services.
        env.cluster.run("n1", ["crm_attribute", "-n", "no-quorum-policy", "-v", "stop"])
        yield QuorumMigration(env)


def test_setup_without_yes_only_shows_the_change(migration: QuorumMigration) -> None:
    output = migration.run_setup("n1", "--quorum-device", status=2)
    assert "\n-  two_node: 1\n+  device {\n" in output
    assert migration.read_config() == migration.initial_config


def test_setup_on_the_first_node_leaves_corosync_unchanged(migration: QuorumMigration) -> None:
    output = migration.run_setup("n1", "--quorum-device", "--yes", status=75)
    assert output.endswith("Run this command on n2.\n")
    assert all("2Node" in migration.read_quorum_flags(node) for node in migration.cluster.nodes)
    assert migration.read_config()[1:] == migration.initial_config[1:]
    assert (
        migration.run_command("n1", "cat", f"{COROSYNC_CONF}.old")[1] == migration.initial_config[0]
    )
    migration.assert_undisturbed()


def test_setup_on_the_second_node_enables_the_device_without_stopping_services(
    migration: QuorumMigration,
) -> None:
    output = migration.run_setup("n2", "--quorum-device", "--yes")
    assert (
        "the quorum device votes on every running node"
        in migration.run_command("n2", "eip-agent", "doctor", "--verbose")[1]
    )
    assert "\nfailure" not in output
    assert [migration.read_quorum_flags(node) for node in migration.cluster.nodes] == [
        {"Quorate", "Qdevice"}
    ] * 2
    n1_conf, n2_conf, policy, constraints = migration.read_config()
    assert (n1_conf, policy, OUTVOTED in constraints) == (n2_conf, "freeze", True)
    assert migration.run_setup("n1", "--quorum-device", "--yes").startswith("Nothing to change.")
    migration.assert_undisturbed()


def test_doctor_reports_a_missing_qdevice_unit(migration: QuorumMigration) -> None:
    migration.cluster.run("n1", ["rm", QDEVICE_UNIT_PATH])
    assert QDEVICE_UNIT_PATH in migration.run_command("n1", "eip-agent", "doctor")[1]
    assert "\nfailure" not in migration.run_setup("n1", "--quorum-device", "--yes")


def test_policy_change_updates_sync_timeout_on_each_node(migration: QuorumMigration) -> None:
    migration.run_setup("n1", "--quorum-device", "stop", "--yes")
    assert "requires `sync_timeout: 10000`" in migration.run_command("n2", "eip-agent", "doctor")[1]
    assert "\nfailure" not in migration.run_setup("n2", "--quorum-device", "stop", "--yes")
    for node in migration.cluster.nodes:
        assert "sync_timeout (u32) = 10000" in migration.run_command(node, "corosync-cmapctl")[1]
    migration.assert_undisturbed()


def test_leave_is_refused_while_the_device_is_enabled(migration: QuorumMigration) -> None:
    output = migration.run_setup("n1", "--leave", "nothing", "--yes", status=1)
    assert output.endswith("Run: eip-agent setup --quorum-device off\n")


def test_doctor_warns_while_aws_is_unreachable(migration: QuorumMigration) -> None:
    migration.cluster.block_aws("n2")
    warning = "the quorum device is unavailable on n2 (local). Do not stop either node.\n"
    migration.cluster.wait_until(
        lambda: warning in migration.run_command("n2", "eip-agent", "doctor")[1], "the warning", 120
    )


def test_disabling_the_device_needs_no_aws_and_stops_no_service(migration: QuorumMigration) -> None:
    migration.run_setup("n2", "--quorum-device", "off", "--yes")
    assert ["2Node" in migration.read_quorum_flags(node) for node in migration.cluster.nodes] == [
        False,
        True,
    ]
    migration.assert_undisturbed()
    migration.run_setup("n1", "--quorum-device", "off", "--yes")
    assert all("2Node" in migration.read_quorum_flags(node) for node in migration.cluster.nodes)
    assert migration.read_config() == migration.initial_config
    assert migration.run_setup("n2", "--quorum-device", "off") == "Nothing to change.\n"
    migration.assert_undisturbed()
