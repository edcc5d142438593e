"""Each change of Pacemaker's configuration, as `pcs` and as `crm` spell it."""

from __future__ import annotations

import shlex

Command = list[str]
SHELLS = ("pcs", "crm")

_OURS, _BLOCK = "ocf:eip-arbiter:eip op start timeout=60s", "meta multiple-active=block"
_SPELLED = {
    "maintenance": (
        "pcs property set maintenance-mode={0}",
        "crm configure property maintenance-mode={0}",
    ),
    "alert": ("pcs alert create id=eip-agent path={0}", "crm configure alert eip-agent {0}"),
    "no alert": ("pcs alert remove {0}", "crm configure delete {0}"),
    "address": (
        f"pcs resource create {{0}} {_OURS} monitor interval=10s {_BLOCK}",
        f"crm configure primitive {{0}} {_OURS} interval=0 op monitor interval=10s {_BLOCK}",
    ),
    "local": (
        "pcs resource create {0} ocf:heartbeat:IPaddr2 {1} op monitor interval=10s",
        "crm configure primitive {0} ocf:heartbeat:IPaddr2 params {1} op monitor interval=10s",
    ),
    "keep the good copy": (
        "pcs resource meta {0} multiple-active=stop_unexpected",
        "crm resource meta {0} set multiple-active stop_unexpected",
    ),
    "group": ("pcs resource group add {0} {1}", "crm configure group {0} {1}"),
    "into": (
        "pcs resource group add {0} {1} --{2} {3}",
        "crm configure modgroup {0} add {1} {2} {3}",
    ),
    "with": (
        "pcs constraint colocation add {1} with {2} id={0}",
        "crm configure colocation {0} inf: {1} {2}",
    ),
    "with promoted": (
        "pcs constraint colocation add {1} with Promoted {2} id={0}",
        "crm configure colocation {0} inf: {1} {2}:Promoted",
    ),
    "then": (
        "pcs constraint order {1} then {2} id={0}",
        "crm configure order {0} Mandatory: {1} {2}",
    ),
    "sync": ("pcs cluster sync corosync", "crm corosync push"),
    # Without `--force`, both would stop it first.
    "delete": ("pcs resource delete --force {0}", "crm --force configure delete {0}"),
}


def spelled(shell: str, change: str, *words: str | list[str]) -> Command:
    """The command for a change; a list among the `last_actions` stands for several."""
    quoted = (shlex.join([word] if isinstance(word, str) else word) for word in words)
    return shlex.split(_SPELLED[change][SHELLS.index(shell)].format(*quoted))
