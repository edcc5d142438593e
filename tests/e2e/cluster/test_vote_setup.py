"""`eip-agent setup --quorum-device` and the way back, on a running cluster that has no pcsd."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest
from eip_agent.tools.doctor.cluster import QDEVICE_UNIT_PATH

from tests.e2e.cluster.migration import Migration
from tools.lab.environment import install, real_cluster
from tools.lab.quorum_device import CLONE, DB, OUTVOTED, add_services, read_service_history

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(600)]

CONF = "/etc/corosync/corosync.conf"


class Voting(Migration):
    """A cluster with `two_node`, and what it had and ran at first."""

    def __post_init__(self) -> None:
        self.cluster = self.env.cluster
        self.first = self.state()
        self.since, self.moves = time.monotonic(), self.list_moves()

    def setup(self, node: str, *more: str, status: int = 0) -> str:
        found, said = self.run_command(node, "eip-agent", "setup", *more)
        print(f"[{node}]# eip-agent setup {' '.join(more)}\n{said}[exit {found}]")  # noqa: T201
        assert found == status
        return said

    def flags(self, node: str) -> set[str]:
        said = self.run_command(node, "corosync-quorumtool", "-s")[1]
        return set(said.partition("Flags:")[2].splitlines()[0].split())

    def policy(self) -> str:
        return self.run_command("n1", "crm_attribute", "-Gq", "-n", "no-quorum-policy")[1].strip()

    def state(self) -> list[str]:
        files = [self.run_command(node, "cat", CONF)[1] for node in self.cluster.nodes]
        return [*files, self.policy(), self.run_command("n1", "cibadmin", "-Qo", "constraints")[1]]

    def assert_undisturbed(self) -> None:
        self.cluster.run("n1", ["crm_resource", "--wait"])
        for service, copies in ((DB, 1), (CLONE, 2)):
            record = read_service_history(self.cluster, service, self.since)
            assert (record.stops, record.starts, len(record.running)) == ([], [], copies)
        assert self.list_moves() == self.moves


@pytest.fixture(scope="module")
def web() -> Iterator[Voting]:
    with real_cluster() as place:
        install(place)
        add_services(place.cluster)
        # With this policy, a moment without quorum would stop the services.
        place.cluster.run("n1", ["crm_attribute", "-n", "no-quorum-policy", "-v", "stop"])
        yield Voting(place)


def test_without_yes_it_only_shows_the_change(web: Voting) -> None:
    said = web.setup("n1", "--quorum-device", status=2)
    assert "\n-  two_node: 1\n+  device {\n" in said
    assert web.state() == web.first


def test_corosync_runs_as_before_until_both_nodes_cast_the_vote(web: Voting) -> None:
    said = web.setup("n1", "--quorum-device", "--yes", status=75)
    assert said.endswith("Run this command on n2.\n")
    assert all("2Node" in web.flags(node) for node in web.cluster.nodes)
    assert web.state()[1:] == web.first[1:]
    assert web.run_command("n1", "cat", f"{CONF}.old")[1] == web.first[0]
    web.assert_undisturbed()


def test_the_second_node_switches_it_on_and_no_service_stops(web: Voting) -> None:
    said = web.setup("n2", "--quorum-device", "--yes")
    assert (
        "the quorum device votes on every running node"
        in web.run_command("n2", "eip-agent", "doctor", "--verbose")[1]
    )
    assert "\nfailure" not in said
    assert [web.flags(node) for node in web.cluster.nodes] == [{"Quorate", "Qdevice"}] * 2
    one, other, policy, constraints = web.state()
    assert (one, policy, OUTVOTED in constraints) == (other, "freeze", True)
    assert web.setup("n1", "--quorum-device", "--yes").startswith("Nothing to change.")
    web.assert_undisturbed()


def test_the_doctor_misses_the_unit_that_pcs_needs(web: Voting) -> None:
    web.cluster.run("n1", ["rm", QDEVICE_UNIT_PATH])
    assert QDEVICE_UNIT_PATH in web.run_command("n1", "eip-agent", "doctor")[1]
    assert "\nfailure" not in web.setup("n1", "--quorum-device", "--yes")


def test_nobody_leaves_a_cluster_that_counts_on_the_vote(web: Voting) -> None:
    said = web.setup("n1", "--leave", "nothing", "--yes", status=1)
    assert said.endswith("Run: eip-agent setup --quorum-device off\n")


def test_the_doctor_warns_while_aws_is_away(web: Voting) -> None:
    web.cluster.block_aws("n2")
    warning = "the quorum device is unavailable on n2 (local). Do not stop either node.\n"
    web.cluster.wait_until(
        lambda: warning in web.run_command("n2", "eip-agent", "doctor")[1], "the warning", 120
    )


def test_the_way_back_needs_no_aws_and_stops_no_service(web: Voting) -> None:
    web.setup("n2", "--quorum-device", "off", "--yes")
    assert ["2Node" in web.flags(node) for node in web.cluster.nodes] == [False, True]
    web.assert_undisturbed()
    web.setup("n1", "--quorum-device", "off", "--yes")
    assert all("2Node" in web.flags(node) for node in web.cluster.nodes)
    assert web.state() == web.first
    assert web.setup("n2", "--quorum-device", "off") == "Nothing to change.\n"
    web.assert_undisturbed()
