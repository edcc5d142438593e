"""Compares a node's `doctor` with the arbiter's status."""

import contextlib
import json
import time


def list_failures(cluster, node):
    findings = json.loads(cluster.run("eip-agent doctor --json || true", node))["findings"]
    return [each for each in findings if each["level"] == "failure"]


@contextlib.contextmanager
def expect_risk(cluster, node, check, text):
    """Require that a block makes a check of `doctor` fail, and puts a text into the status."""
    cluster.wait_until_ready()
    assert list_failures(cluster, node) == []
    yield
    since = time.monotonic()

    def is_shown():
        status = cluster.read_status()
        problems = status.get("problems", ())
        return status.get("state") == "at_risk" and any(text in x["details"] for x in problems)

    cluster.wait(is_shown, f"the status is at risk, and says '{text}'")
    cluster.log(f"The status said '{text}' after {time.monotonic() - since:.1f} s")
    assert check in [each["check"] for each in list_failures(cluster, node)]


def follow_acceptance(cluster, node):
    """Run the command with which `doctor` offers to accept its only failure."""
    (failure,) = list_failures(cluster, node)
    cluster.run(failure["remediation"].rpartition("Run: ")[2], node)
    cluster.wait_until_ready()
    assert list_failures(cluster, node) == []
