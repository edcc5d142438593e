"""The resources and the CIB builder that the tests of the daemon's Pacemaker code share."""

from __future__ import annotations

from typing import Any

from tests.support.agent.cibs import cib, clone, colocate, op_history, primitive

EIP, APP, FS = primitive("eip"), primitive("app"), primitive("fs")
DISABLED_FS = primitive("fs", "target-role=Stopped")
PROMOTED, UNPROMOTED = "with-rsc-role='Promoted'", "with-rsc-role='Unpromoted'"
APP_WITH_EIP, EIP_WITH_APP = colocate("app", "eip"), colocate("eip", "app")
EIP_WITH_DB = colocate("eip", "c", PROMOTED, "2000")
"""The score that SAP HANA clusters use."""
BUNDLE = f"<bundle id='box'><docker image='x'/><network control-port='3121'/>{APP}</bundle>"
PRIMARY = op_history("db", task="promote", kind="Stateful")
REPLICA = op_history("db", kind="Stateful")


def database(meta: str = "") -> str:
    """Return the promotable clone `c` of the primitive `db`."""
    return clone(primitive("db", kind="Stateful"), f"promotable=true {meta}")


def started(*names: str) -> str:
    """Return the history of resources that run on a node."""
    return "".join(map(op_history, names))


def build(
    resources: str, *constraints: str, n1: str = started("eip"), n2: str = "", **more: Any
) -> str:
    """Return a CIB in which all resources have been probed.

    Args:
        resources: The XML of the resources.
        constraints: The XML of the constraints.
        n1: The history of n1. A resource without a history is stopped.
        n2: The history of n2.
        more: More arguments for `cib`.
    """
    nodes = {"n1": n1, "n2": n2, **more.pop("nodes", {})}
    for name in ("eip", "eip2", "app", "fs", "db"):
        if f"<primitive id='{name}'" in resources:
            stopped = op_history(name, task="stop", kind="Stateful" if name == "db" else "Dummy")
            for node, history in nodes.items():
                nodes[node] += "" if f"id='{name}'" in history else stopped
    return cib(resources, constraints="".join(constraints), nodes=nodes, **more)
