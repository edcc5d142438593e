"""The command in an alert's email, run on the node that the email names, resolves the problem.

Each fault affects both nodes. The DOWN alert's command restores the service, and the command of the
"at risk" alert that follows repairs the other node.
"""

from __future__ import annotations

import time
from contextlib import suppress

import pytest
from eip_arbiter.arbitration.notifications import EMAIL, EmailPostponedError
from eip_arbiter.health.checker import HealthChecker
from eip_arbiter.health.models import CheckResult
from eip_arbiter.reconciler.alerts import update_alerts

from tests.e2e.cluster import test_nginx
from tests.e2e.cluster.helpers import get_peer, stop_agent
from tests.e2e.cluster.test_nginx import fetch_page, run_command, wait_until_healthy
from tests.support.local_arbiter import LocalArbiter
from tools.lab.deployment import CLUSTER_ID
from tools.lab.environment import Environment, start_agent
from tools.lab.mailbox import Mailbox

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(600)]
env = test_nginx.env

DOWN, AT_RISK = "DOWN", "web is at risk"
SYSTEMCTL = """\
#!/bin/sh
case $1 in
    restart) rm "/run/$2.stopped" ;;
    *) exit 1 ;;
esac
"""
"""The nodes have no systemd, so a file marks each stopped unit."""


def follow_alert(env: Environment, prefix: str, cause: str) -> str:
    """Wait for a problem, deliver its alert, and run the command in the email. Return its node.

    The production code builds and sends the alert, but the grace period is skipped to save minutes.
    """
    local, mailbox = LocalArbiter(env.aws), Mailbox(env.aws)
    checker = HealthChecker(local.arbiter.policy, lambda: int(time.time() * 1000))
    notifier = local.build_notifier(env.aws)

    def send_alert() -> bool:
        time.sleep(0.3)
        (record,) = local.fleet.read_clusters([CLUSTER_ID])
        health = checker.check_record(record)
        for alert in update_alerts(health, CheckResult(), checker.clock() + 600_000)[1]:
            if alert.detail["action"] == "status":
                continue  # Pacemaker is still recovering, which the skipped grace period covers.
            if alert.detail["message"].startswith(prefix) and cause in alert.detail["details"]:
                with suppress(EmailPostponedError):
                    return notifier.send(alert, EMAIL)
        return False

    env.cluster.wait_until(send_alert, f"an alert reports {prefix}: {cause}", 120)
    # The stack might have sent its own alert while Pacemaker was still recovering.
    emails = (e for e in mailbox.receive() if not e.commands[0].startswith("eip-arbiter status"))
    email = next(e for e in emails if e.subject.startswith(prefix) and cause in e.text)
    assert email.node, email.text
    assert "doctor" not in email.text
    run_command(env, email.commands[0], email.node)
    return email.node


def repair_both_nodes(env: Environment, cause: str) -> None:
    """Follow the DOWN alert, and then the alert about the remaining node."""
    env.cluster.wait_until(lambda: not fetch_page(env), "nginx stops", 120)
    node = follow_alert(env, DOWN, cause)
    env.cluster.wait_until(lambda: fetch_page(env) == node, "the command ends the outage", 120)
    follow_alert(env, f"{AT_RISK}: {get_peer(node)} cannot take over", cause)
    wait_until_healthy(env)


def test_command_clears_a_crash_of_nginx(env: Environment) -> None:
    active, standby = wait_until_healthy(env)
    env.cluster.node(active).kill("nginx")
    env.cluster.wait_until(lambda: fetch_page(env) == standby, "nginx fails over", 120)
    follow_alert(env, AT_RISK, f"nginx failed on {active}")
    active, standby = wait_until_healthy(env)
    env.cluster.node(active).kill("nginx")
    env.cluster.wait_until(lambda: fetch_page(env) == standby, "nginx fails over", 120)
    env.cluster.node(standby).kill("nginx")
    env.cluster.wait_until(lambda: not fetch_page(env), "nginx stops", 120)
    follow_alert(env, DOWN, "nginx failed on")
    wait_until_healthy(env)


@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        ("pcs resource ban web {}", "web is banned from"),
        ("pcs constraint location web avoids {}", "Delete the constraint"),
        ("pcs node standby {}", "End standby mode"),
    ],
)
def test_command_ends_a_ban_or_standby_mode(env: Environment, fault: str, cause: str) -> None:
    for node in reversed(wait_until_healthy(env)):
        run_command(env, fault.format(node), node)
    repair_both_nodes(env, cause)


def test_command_restarts_a_stopped_agent(env: Environment) -> None:
    active, standby = wait_until_healthy(env)
    env.cluster.install("/usr/local/bin/systemctl", SYSTEMCTL, 0o755)
    for node in (active, standby):
        stop_agent(env.cluster, node)
        run_command(env, "touch /run/eip-agent.stopped", node)
    for prefix in (DOWN, AT_RISK):
        node = follow_alert(env, prefix, "its agent is stopped")
        run_command(env, "test ! -e /run/eip-agent.stopped", node)
        start_agent(env.cluster, node)
    wait_until_healthy(env)
