"""Combines the emails about unreachable nodes into one email per Availability Zone.

An email is a pair of a notification's `detail_type` and `detail`. Events are never combined,
because a pager opens and resolves incidents by problem key. This module performs no I/O.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any

from eip_arbiter.arbitration.notifications import (
    PROBLEM_OPENED,
    PROBLEM_RESOLVED,
)
from eip_arbiter.health.models import CheckResult
from eip_arbiter.text import defang_links

ZONE_WAIT_MS = 90_000
"""How long a zone's email waits for further nodes. The second run after the first alert ends it."""
MAX_NAMED_CLUSTERS = 40
"""How many clusters a zone's email names before its command."""
MAX_ZONE_EMAIL_CHARS = 60_000
"""Keeps a zone's email within the 256 KB that SNS accepts, at up to four bytes per character."""


def group_due_emails(results: Iterable[CheckResult], now_ms: int) -> list[list[Any]]:
    """Return the zone emails to send now, in order, with one group for each combined email.

    The nodes of a zone rarely fail or recover within one run. For up to `ZONE_WAIT_MS`, an alert
    therefore waits while another node in its zone is in the grace period, and a resolution waits
    while another alert in its zone is open. When one email is due, so are all emails of its zone.
    """
    expected, emails = set[tuple[str, str]](), list[Any]()
    for result in results:
        emails += result.zone_emails
        for alert in result.alerts.values():
            problem = alert.problem
            if alert.notified_severity:
                expected.add((alert.notified_zone, PROBLEM_RESOLVED))
            elif not (alert.cleared_at_ms or problem.cause or problem.silenced_until_ms):
                expected.add((problem.zone, PROBLEM_OPENED))
    due_zones, resolutions = set[str](), Counter[str]()
    groups = dict[tuple[int, bool, bool, str], list[Any]]()
    for kind, detail in emails:
        zone, is_resolved = detail["zone"], kind == PROBLEM_RESOLVED
        if (zone, kind) not in expected or now_ms - detail["at_ms"] >= ZONE_WAIT_MS:
            due_zones.add(zone)
        # Alerts sort before resolutions, except that a problem that returned after its resolution
        # goes into a later group. The last email about a problem then gives its current status.
        key = resolutions[detail["key"]], is_resolved, bool(detail["silenced_until_ms"]), zone
        groups.setdefault(key, []).append([kind, detail])
        resolutions[detail["key"]] += is_resolved
    return [group for (*_, zone), group in sorted(groups.items()) if zone in due_zones]


def combine_emails(group: list[Any], cluster_ids: Sequence[str], cli_options: str) -> list[Any]:
    """Return one email for the whole group, or the group itself if it covers only one cluster.

    An appendix repeats each alert with its command, because the nodes might have different faults.
    """
    if len(cluster_ids) == 1:
        return group
    kind, first = group[0]
    zone, count = first["zone"], len(cluster_ids)
    message = f"{count} clusters are at risk: nodes in {zone} are unreachable."
    if kind == PROBLEM_RESOLVED:
        status = "Silenced (not resolved)" if first["silenced_until_ms"] else "Resolved"
        message = f"{status}: unreachable nodes of {count} clusters in {zone}."
    names = ", ".join(cluster_ids[:MAX_NAMED_CLUSTERS])
    names += f" and {count - MAX_NAMED_CLUSTERS} more" if count > MAX_NAMED_CLUSTERS else ""
    text = "The details for each cluster follow."
    for _, detail in group:
        text += defang_links(f"\n\n{detail['message']} {detail['details']}")
        text += f"\n{detail['command']}" if kind == PROBLEM_OPENED else ""
    command = f"eip-arbiter list --problems --zone {zone} {cli_options}".rstrip()
    summary = {
        "message": message,
        "details": f"Affected clusters: {names}.",
        "command": command,
        "at_ms": max(detail["at_ms"] for _, detail in group),
        "runbook": "node",
        "appendix": text[:MAX_ZONE_EMAIL_CHARS],
    }
    return [["Zone Summary", summary]]
