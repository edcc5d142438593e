"""What is asked of the account, in the order of the report, and how an answer looks. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

Verdict = Literal["as expected", "otherwise", "failed", "not seen here"]
Figures = Mapping[str, float | None]


@dataclass(frozen=True, slots=True)
class Question:
    """One row: what is asked, and what the product was built to expect."""

    asks: str
    expects: str


@dataclass(frozen=True, slots=True)
class Row:
    """One answer; `figures` in seconds unless the name says otherwise, None for "never".

    `waited`: for how long, by the names of the figures, where a wait may run out.
    """

    id: str
    measured: str
    verdict: Verdict
    figures: Figures = field(default_factory=dict)
    waited: Mapping[str, float] = field(default_factory=dict)


QUESTIONS: Mapping[str, Question] = {
    "doctor": Question("Is everything healthy once both stacks exist?", "every check passes"),
    "associate": Question(
        "How long does AssociateAddress take?",
        "at most 3 s each time: twice that is the longest timeout that you can set",
    ),
    "describe": Question(
        "How long does DescribeAddresses show the old place after a move?",
        "less than 60 s, in which the per-minute check ignores a moved address",
    ),
    "dry_run": Question(
        "What does a dry run say about an interface that does not exist?",
        "DryRunOperation, because it checks permissions, or InvalidNetworkInterfaceID.NotFound",
    ),
    "unknown_instance": Question(
        "What does EC2 say about an instance that does not exist?", "InvalidInstanceID.NotFound"
    ),
    "replace_route": Question(
        "How long does ReplaceRoute take?", "at most 3 s each time, as for AssociateAddress"
    ),
    "describe_routes": Question(
        "How long does DescribeRouteTables show the old route after a change?",
        "less than 15 s, because a repeated move then relies on what it shows",
    ),
    "dry_run_route": Question(
        "What does a dry run of ReplaceRoute do?", "it answers DryRunOperation and changes nothing"
    ),
    "packets": Question(
        "How long do packets from another subnet take to follow a changed route?",
        "less than 2 s, because we assume that a route applies when ReplaceRoute returns",
    ),
    "way_ipv4": Question(
        "How long is AWS unreachable by IPv4 after an Elastic IP arrives, and after it leaves?",
        "less than 20 s after it arrives, less than 300 s after it leaves",
    ),
    "way_ipv6": Question("The same by IPv6", "no interruption"),
    "way_endpoint": Question("The same by VPC endpoints", "no interruption"),
    "metadata_lag": Question(
        "How late does the metadata service show that an Elastic IP has arrived or left?",
        "less than 45 s, the default of metadata_lag_seconds",
    ),
    "metadata_alone": Question(
        "Does the metadata service answer while the node cannot reach AWS by IPv4?", "each time"
    ),
    "identity": Question(
        "Can a node send an event in another node's name?", "no: AccessDeniedException"
    ),
    "untagged": Question(
        "Does EC2 refuse to associate the address with an interface without the tag?",
        "yes: UnauthorizedOperation",
    ),
    "other_stack": Question(
        "Does EC2 refuse to move an address that is tagged for another stack?",
        "yes: UnauthorizedOperation",
    ),
    "forged_report": Question(
        "Can an administrator send a node's report?", "no: AccessDeniedException"
    ),
    "forged_notice": Question("Can an administrator send a notice?", "no: AccessDeniedException"),
    "own_report": Question("Does the bus accept a node's event in its own name?", "yes"),
    "own_notice": Question(
        "Do the bus and the topic accept the functions' notices?", "yes: a move is announced"
    ),
    "alarm": Question("Does an alarm reach the SNS topic?", "yes"),
    "widget": Question("Does the dashboard's page answer?", "HTML that names both nodes"),
    "order": Question(
        "You order a failover",
        "the service runs on the target, all route tables lead there, and Pacemaker bans no node",
    ),
    "switchover": Question("You move the resource with Pacemaker", "the same"),
    "power_loss": Question("A node loses its power", "the same"),
    "search": Question(
        "Do the dashboard's SEARCH expressions find the metrics?",
        "each is valid, and moves are there",
    ),
    "logs": Question(
        "Do log lines keep their level and their fields?",
        "a search by level and rule finds a decision",
    ),
    "terminated": Question(
        "Does EC2 remove an Elastic IP from a terminated instance?",
        "yes, and the instance shows no interface any more",
    ),
}


def not_seen(row_id: str, why: str) -> Row:
    """A row that this account cannot answer."""
    return Row(row_id, why, "not seen here")


def failed(row_id: str, why: str) -> Row:
    """A row whose measurement did not come to an end."""
    return Row(row_id, why, "failed")
