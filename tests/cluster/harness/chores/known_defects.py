"""The product's faults that chores can cause. A fix must remove its entry."""

from __future__ import annotations

import re
from dataclasses import dataclass


@dataclass(frozen=True)
class ChoreDefect:
    """A fault that does not fail a random run.

    Attributes:
        reason: What the product does wrong.
        checks: The checks that it can fail. A replay must fail the first one.
        pattern: Matches the chore's steps, followed by the violation's text.
        replay: A variant and the chores that cause the fault, unless it depends on timing.
    """

    reason: str
    checks: tuple[str, ...]
    pattern: str
    replay: str = ""


KNOWN_DEFECTS = {
    "order-added-later": ChoreDefect(
        "A resource that is ordered after the IP only after setup starts without the IP",
        ("advertised",),
        r"has no wait_file",
        "unordered-defaults add_or_delete:0 move:0",
    ),
    "replace-without-restart": ChoreDefect(
        "With a database, `join --replace` succeeds although a server keeps the old Elastic IP",
        ("advertised",),
        r"redis is the service.*run_replace",
        "redis add_or_delete:0 set_up_again:0 replace_elastic_ip:0",
    ),
    "added-after-replace": ChoreDefect(
        "A server that is added after `join --replace` is reported to have started without the IP",
        ("status",),
        r"ocf:lab:media.*has started without its current IP",
        "redis replace_elastic_ip:0 add_or_delete:0",
    ),
    "rule-stays": ChoreDefect(
        "The firewall rule of a stopped Dummy stays after Pacemaker has stopped",
        ("served",),
        r"kill\(pacemakerd\).*redis-server.*not true that n\d serves$",
        "redis restart_cluster:0",
    ),
    "move-by-hand": ChoreDefect(
        "A start of the IP's resource by hand succeeds, but the IP does not follow",
        ("served",),
        r"(n\d)# crm_resource --force-start -r eip -T 120 \|\|.*not true that \1 serves$",
        "unordered-defaults maintain:12",
    ),
    "start-on-standby-node": ChoreDefect(
        "A start of the IP's resource by hand on the standby node makes a refresh restart it",
        ("restarts", "downtime_seconds", "moves"),
        r"(n\d) is the standby node.*\1# pcs resource debug-start",
        "overlay debug:3",
    ),
    "defaults-with-score": ChoreDefect(
        "crmsh cannot parse the set of defaults that setup adds",
        ("command",),
        r"syntax in xml: .*eip-agent-rsc_defaults|Several options sets exist",
        "unordered-defaults back_up_and_restore:0",
    ),
    "outage-record": ChoreDefect(
        "The history misses some outages, and records some that no client had",
        ("missed_outage", "false_outage"),
        "",
    ),
}


def find_known_defect(steps, violation):
    """Return the name of the defect that explains a violation, or None."""
    text = " ".join([*steps, violation.text])
    for name, defect in KNOWN_DEFECTS.items():
        if violation.check in defect.checks and re.search(defect.pattern, text, re.DOTALL):
            return name
    return None
