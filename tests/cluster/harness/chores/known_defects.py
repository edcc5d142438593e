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
        r"started with \{'(192\.0\.2\.\d+|none)'",
        "unordered-defaults add_or_delete:0 move:0",
    ),
    "replace-without-restart": ChoreDefect(
        "With a database, `join --replace` succeeds although a server keeps the old Elastic IP",
        ("advertised",),
        r"run_replace",
        "redis add_or_delete:0 set_up_again:0 replace_elastic_ip:0",
    ),
    "rule-stays": ChoreDefect(
        "The firewall rule of a stopped Dummy stays after Pacemaker has stopped",
        ("served",),
        r"kill\(pacemakerd\).*redis-server",
        "redis restart_cluster:0",
    ),
    "start-by-hand": ChoreDefect(
        "A start of the IP's resource by hand succeeds on a node without the IP",
        ("served", "downtime_seconds", "restarts", "moves"),
        r"force-start -r eip -T 120 \|\||(n\d) is the standby node.*\1# pcs resource debug-start",
        "unordered-defaults maintain:12",
    ),
    "defaults-with-score": ChoreDefect(
        "crmsh cannot parse the set of defaults that setup adds",
        ("command",),
        r"crm .*configure|pcs resource defaults update",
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
