"""Faults that hide Pacemaker, which itself runs on."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator

from tools.lab.cluster.protocol import ClusterError
from tools.lab.faults.base import _PROBE_SECONDS, Injector, Lab, Verifier

_CRM_MON = "/usr/local/sbin/crm_mon"
_CIB_SECONDS, _STAYS_GONE_SECONDS = 30.0, 3.0


def crm_mon(script: str, expected_status: int) -> Injector:
    """A node's `crm_mon` is another program: Pacemaker itself runs on and is not asked."""

    @contextlib.contextmanager
    def put_on(lab: Lab, node: str) -> Iterator[Verifier]:
        # Before the real one on the path of everything that runs there.
        place = lab.cluster.node(node)
        place.install(_CRM_MON, script, mode=0o755)
        ask = ["timeout", str(_PROBE_SECONDS), "crm_mon", "-1"]
        met = place.run(ask, check=False).returncode
        yield lambda: "" if met == expected_status else f"crm_mon ended with {met}"
        place.path(_CRM_MON).unlink()

    return put_on


@contextlib.contextmanager
def acl_on(lab: Lab, _node: str) -> Iterator[Verifier]:
    """Pacemaker's ACLs are on, and nobody has a role: only root and hacluster may read."""
    _set_property(lab, "--update", "true")
    met = _property(lab)
    yield lambda: "" if met == "true" else f"enable-acl is {met!r}"
    gone_since = began = time.monotonic()
    while time.monotonic() < min(gone_since + _STAYS_GONE_SECONDS, began + _CIB_SECONDS):
        # A node that is just joining takes the change, and loses it to the others' configuration.
        _set_property(lab, "--delete")
        time.sleep(0.5)
        if _property(lab) == "true":
            gone_since = time.monotonic()


def _set_property(lab: Lab, *how: str) -> None:
    """Sets or deletes enable-acl where Pacemaker answers; it may be away on every node for a while.

    Raises:
        ClusterError: nobody took it.
    """
    command = ["crm_attribute", "--type", "crm_config", "--name", "enable-acl", *how]
    deadline = time.monotonic() + _CIB_SECONDS
    while time.monotonic() < deadline:
        for name in lab.cluster.nodes:
            if not lab.cluster.node(name).powered:
                continue
            if lab.cluster.run(name, command, check=False).returncode == 0:
                return
        time.sleep(0.5)
    raise ClusterError("no Pacemaker took the property enable-acl")


def _property(lab: Lab) -> str:
    ask = ["crm_attribute", "--type", "crm_config", "--name", "enable-acl", "--query", "--quiet"]
    answers = (
        lab.cluster.run(name, ask, check=False).stdout.strip()
        for name in lab.cluster.nodes
        if lab.cluster.node(name).powered
    )
    return next(filter(None, answers), "")
