"""Determines which replacements must wait for their IP. This module runs no commands.

A mover's start ends after the IP has moved, so a resource that is ordered after it starts with the
IP. `eip_agent.rules.arrival` describes how a replacement keeps that order.
"""

from __future__ import annotations

from eip_agent.pacemaker.cib import FALSE_VALUES, TRUE_VALUES, Configuration
from eip_agent.pacemaker.required_settings import list_values
from eip_agent.setup.swap.definitions import find_primitives


def find_obstacle(configuration: Configuration, name: str, followed: str) -> str:
    """Return why a primitive's start would not make its IP move, with the remediation, or ""."""
    cib = configuration.cib
    if not configuration.is_started_after(name, followed):
        return (
            f"the IP follows {followed}, which can start after {name}. Run `eip-arbiter join` "
            f"with --resource {name}"
        )
    primitive = find_primitives(cib)[name]
    parents = cib.findall(f"configuration/resources//primitive[@id='{name}']/..")
    owners = [primitive, *parents, *cib.iterfind("configuration/rsc_defaults")]
    if next(iter(list_values(cib, owners, "allow-migrate")), "").lower() in TRUE_VALUES:
        return (
            f"{name} migrates instead of starting. Run: crm_resource --resource {name} --meta "
            "--set-parameter allow-migrate --parameter-value false"
        )
    starts = primitive.findall("operations/op[@name='start']")
    values = [
        *(each.attrib["record-pending"] for each in starts if "record-pending" in each.attrib),
        *list_values(cib, [*starts, *cib.iterfind("configuration/op_defaults")], "record-pending"),
    ]
    if next(iter(values), "").lower() in FALSE_VALUES:
        return (
            f"record-pending=false hides the start of {name} from the agent. Remove that setting "
            "from the operation or from op_defaults"
        )
    return ""
