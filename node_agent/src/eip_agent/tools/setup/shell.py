"""The command syntax of `pcs`, `crm` and `cibadmin`."""

from __future__ import annotations

import shlex
import xml.etree.ElementTree as ET
from collections.abc import Mapping

from eip_agent.tools.setup.resource_xml import ID_PREFIX

Command = list[str]


_SHELL_TEMPLATES = {
    "pcs": {
        "create_alert": "alert create id=eip-agent path={path}",
        "create_arbiter_resource": "resource create {id} ocf:eip-arbiter:eip "
        "{operations} meta {meta}",
        "create_local_resource": "resource create {id} ocf:heartbeat:IPaddr2 "
        "{parameters} {operations} meta {meta}",
        # Without --force, both shells would stop the resource first.
        "delete_resource": "resource delete --force {id}",
        "set_multiple_active": "resource meta {id} multiple-active={value}",
        "create_group": "resource group add {id} {members}",
        "add_to_group": "resource group add {group} {id} --{position}",
        "colocate": "constraint colocation add {first} with {second} id={id}",
        "colocate_with_promoted": "constraint colocation add {first} "
        "with Promoted {second} id={id}",
        "start_before": "constraint order {first} then {second} id={id}",
        "start_before_optional": "constraint order {first} then {second} kind=Optional id={id}",
        "start_after_promotion": "constraint order promote {clone} then start {resource} "
        "symmetrical=false kind=Optional id={id}",
        "allow_on_cluster_nodes": "constraint location {resource} "
        "rule constraint-id={id} score=0 #kind eq cluster",
    },
    "crm": {
        "create_alert": "configure alert eip-agent {path}",
        "create_arbiter_resource": "configure primitive {id} ocf:eip-arbiter:eip "
        "{operations} meta {meta}",
        "create_local_resource": "configure primitive {id} ocf:heartbeat:IPaddr2 "
        "params {parameters} {operations} meta {meta}",
        "delete_resource": "configure delete {id}",
        "set_multiple_active": "resource meta {id} set multiple-active {value}",
        "create_group": "configure group {id} {members}",
        "add_to_group": "configure modgroup {group} add {id} {position}",
        "colocate": "configure colocation {id} inf: {first} {second}",
        "colocate_with_promoted": "configure colocation {id} inf: {first} {second}:Promoted",
        "start_before": "configure order {id} Mandatory: {first} {second}",
        "start_before_optional": "configure order {id} Optional: {first} {second}",
        "start_after_promotion": "configure order {id} Optional: {clone}:promote {resource}:start "
        "symmetrical=false",
        "allow_on_cluster_nodes": "configure location {id} {resource} rule 0: #kind eq cluster",
    },
}


def build_shell_command(shell: str, action: str, **fields: str | list[str]) -> Command:
    """Return the command for an action in the syntax of a cluster shell.

    Args:
        shell: `pcs` or `crm`.
        action: The name of a template in `_SHELL_TEMPLATES`.
        **fields: The values of the template's fields. A list expands to several arguments.
    """
    quoted = {
        name: shlex.quote(value) if isinstance(value, str) else shlex.join(value)
        for name, value in fields.items()
    }
    arguments = shlex.split(_SHELL_TEMPLATES[shell][action].format(**quoted))
    # Without --force, `crm configure` commits nothing while `crm_verify` warns about any part of
    # the CIB, such as a deprecated setting. Setup's simulation checks the result instead.
    return [shell, "--force", *arguments] if arguments[0] == "configure" else [shell, *arguments]


def build_maintenance_command(shell: str, value: str) -> Command:
    """Return the command that sets the cluster property `maintenance-mode`."""
    if shell == "pcs":
        return ["pcs", "property", "set", f"maintenance-mode={value}"]
    # With --force, crmsh would also delete the `is-managed` settings of all resources.
    return ["crm_attribute", "--name", "maintenance-mode", "--update", value]


def format_operations(shell: str, operations: Mapping[str, Mapping[str, str]]) -> list[str]:
    """Return the arguments for a new resource's monitor, and for each operation with options."""
    arguments: list[str] = []
    for action, options in operations.items():
        if action == "monitor" or options:
            arguments += ["op", action] if shell == "crm" or not arguments else [action]
            arguments += map("=".join, options.items())
            if action == "monitor":
                arguments.append("interval=10s")
            elif shell == "crm":
                arguments.append("interval=0")
    return arguments


def build_replace_command(primitive: ET.Element) -> Command:
    """Return the `cibadmin` command that replaces the definition of a resource.

    Neither `pcs` nor `crm` can change the agent of a resource. They would have to delete the
    resource, which also deletes its constraints.
    """
    xml = ET.tostring(primitive, "unicode")
    return ["cibadmin", "--replace", "--scope", "resources", "--xml-text", xml]


def build_delete_command(xpath: str) -> Command:
    """Return the command that deletes the matching elements and the containers that they needed.

    `pcs`, `crm` and `crm_attribute` would leave an empty container behind. An attribute set is
    deleted only if setup created it and the operator has added nothing to it.
    """
    container = f'parent::*[count(*)=1][self::alerts or starts-with(@id,"{ID_PREFIX}")]'
    return ["cibadmin", "--delete-all", "--force", "--xpath", f"{xpath}|{xpath}/{container}"]
