"""Detects that Pacemaker's access control lists (ACLs) hide the CIB. This module runs no commands.

Pacemaker removes the hidden elements from a response without any notice. A resource or its history
would then appear not to exist, so the agent does not use such a response.
"""

from __future__ import annotations

import contextlib
import grp
import os
import pwd
import re
import xml.etree.ElementTree as ET
from collections.abc import Collection

from eip_agent.pacemaker.cib import TRUE_VALUES, get_property

GRANT_COMMAND = (
    "cibadmin --modify --scope configuration --xml-text '<configuration><acls>"
    '<acl_role id="eip-agent-role">'
    '<acl_permission id="eip-agent-acl-cib" kind="read" xpath="/cib"/>'
    '<acl_permission id="eip-agent-acl-constraints" kind="write" '
    'xpath="/cib/configuration/constraints"/>'
    '<acl_permission id="eip-agent-acl-nodes" kind="write" xpath="/cib/configuration/nodes"/>'
    '<acl_permission id="eip-agent-acl-status" kind="write" xpath="/cib/status"/>'
    "</acl_role>"
    '<acl_target id="eip-agent"><role id="eip-agent-role"/></acl_target>'
    "</acls></configuration>'"
)
"""The command that gives the agent's user the access that it needs. It keeps all other ACLs."""

_EXEMPT_USERS = ("root", "hacluster")
_SECTIONS = ("crm_config", "nodes", "resources", "constraints")
_NAMED_VALUE = re.compile(r"nvpair\[[^\]]*\]$")
"""The end of an XPath that selects individual values, as a rule that hides passwords does."""


def read_identity() -> tuple[str, set[str]]:
    """Return the names of this process's user and groups. An ID without a name is left out."""
    user, groups = "", set()
    with contextlib.suppress(KeyError):
        user = pwd.getpwuid(os.geteuid()).pw_name
    for group_id in (os.getegid(), *os.getgroups()):
        with contextlib.suppress(KeyError):
            groups.add(grp.getgrgid(group_id).gr_name)
    return user, groups


def is_filtered(cib: ET.Element) -> bool:
    """Return True if a CIB lacks something that every complete CIB has.

    Pacemaker removes the root element's attributes unless the user may read the entire CIB.
    """
    paths = ("status", *(f"configuration/{name}" for name in _SECTIONS))
    return "epoch" not in cib.attrib or any(cib.find(path) is None for path in paths)


def is_enabled(cib: ET.Element) -> bool:
    """Return True if Pacemaker enforces ACLs."""
    return get_property(cib, "enable-acl").lower() in TRUE_VALUES


def is_denied(cib: ET.Element, user: str, groups: Collection[str]) -> bool:
    """Return True if the enabled ACLs might deny a user more than individual values of the CIB."""
    if user in _EXEMPT_USERS:
        return False
    acls = cib.find("configuration/acls")
    if acls is None:  # The user could read the CIB and therefore has a role, which is hidden.
        return True
    names = {"acl_target": {user}, "acl_group": groups}
    role_ids = {
        role.get("id")
        for entry in acls
        if entry.get("name", entry.get("id")) in names.get(entry.tag, ())
        for role in entry.iterfind("role")
    }
    return any(
        not _NAMED_VALUE.search(rule.get("xpath", ""))
        for role in acls.iterfind("acl_role")
        if role.get("id") in role_ids
        for rule in role.iterfind("acl_permission[@kind='deny']")
    )
