"""Faults that prevent the agent from reading Pacemaker's state while Pacemaker keeps running."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from subprocess import CompletedProcess

from tests.cluster.harness.faults.base import PROBE_TIMEOUT_SECONDS, Verifier
from tools.lab.cluster.protocol import ClusterError
from tools.lab.environment import Environment

_FAKE_CRM_MON = "/usr/local/sbin/crm_mon"  # Precedes the real crm_mon on every PATH.
_NOT_CONNECTED = '<pacemaker-result><status code="102" message="Not connected"/></pacemaker-result>'
_CRM_MON_BEHAVIORS = {
    "hangs": ("exec sleep 3600", 124),
    "fails": ("exit 1", 1),
    "not_connected": (f"echo '{_NOT_CONNECTED}'; exit 102", 102),
}
"""The script of each fake crm_mon, and the exit code that it produces under `timeout`."""

_CIB_TIMEOUT_SECONDS = 30.0
_CIB_STABLE_SECONDS = 3.0


@contextmanager
def break_crm_mon(lab: Environment, node: str, behavior: str) -> Iterator[Verifier]:
    """Replace a node's `crm_mon` with a script that hangs or fails."""
    script, expected_code = _CRM_MON_BEHAVIORS[behavior]
    host = lab.cluster.node(node)
    host.install(_FAKE_CRM_MON, f"#!/bin/sh\n{script}\n", mode=0o755)
    command = ["timeout", str(PROBE_TIMEOUT_SECONDS), "crm_mon", "-1"]
    code = host.run(command, check=False).returncode
    yield lambda: "" if code == expected_code else f"crm_mon exited with {code}"
    host.path(_FAKE_CRM_MON).unlink()


@contextmanager
def enable_acls(lab: Environment, _node: str) -> Iterator[Verifier]:
    """Enable Pacemaker's ACLs without any roles, so that only root and hacluster can read."""
    _change_acl_property(lab, "--update", "true")
    value = _read_acl_property(lab)
    yield lambda: "" if value == "true" else f"enable-acl is {value!r}"
    # A joining node can accept the deletion and then adopt its peers' older configuration.
    # Repeat the deletion until the property stays deleted.
    deleted_at = time.monotonic()
    deadline = deleted_at + _CIB_TIMEOUT_SECONDS
    while time.monotonic() < min(deleted_at + _CIB_STABLE_SECONDS, deadline):
        _change_acl_property(lab, "--delete")
        time.sleep(0.5)
        if _read_acl_property(lab) == "true":
            deleted_at = time.monotonic()


def _change_acl_property(lab: Environment, *arguments: str) -> None:
    """Set or delete `enable-acl`, retrying because Pacemaker may be down on all nodes."""
    deadline = time.monotonic() + _CIB_TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        if any(result.returncode == 0 for result in _try_on_each_node(lab, *arguments)):
            return
        time.sleep(0.5)
    raise ClusterError("Cannot change enable-acl: no node accepted the change")


def _read_acl_property(lab: Environment) -> str:
    values = (result.stdout.strip() for result in _try_on_each_node(lab, "--query", "--quiet"))
    return next(filter(None, values), "")


def _try_on_each_node(lab: Environment, *arguments: str) -> Iterator[CompletedProcess[str]]:
    """Run `crm_attribute` for `enable-acl` on one node after another, until the caller stops."""
    command = ["crm_attribute", "--type", "crm_config", "--name", "enable-acl", *arguments]
    for name in lab.cluster.nodes:
        if lab.cluster.node(name).is_powered_on:
            yield lab.cluster.run(name, command, check=False)
