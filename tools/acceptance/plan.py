"""What a run does, makes and costs: the dry run's text, and the source of docs/deploy.md."""

from __future__ import annotations

from dataclasses import dataclass

from tools.acceptance.order import FIRST, STEPS
from tools.acceptance.run import Names
from tools.acceptance.waiting import LIMIT_MINUTES

HOURS = 1.0
"""What is paid for: a run takes less than an hour, and AWS begins many an hour anew."""


@dataclass(frozen=True, slots=True)
class Made:
    """Resources of one kind; the price in USD is for one hour, `once` for all of them in a run."""

    what: str
    count: int
    hourly: float = 0.0
    once: float = 0.0

    @property
    def cost(self) -> float:
        """USD for a run."""
        return self.count * self.hourly * HOURS + self.once


MADE = (
    Made("instances t4g.micro, with 8 GB gp3 each", 2, 0.0084 + 0.0009),
    Made("public IPv4 addresses: two of the nodes, two Elastic IPs", 4, 0.005),
    Made(
        "interface endpoints (EventBridge, Secrets Manager), for half of the time",
        4,
        0.01,
    ),
    Made("secret: Corosync's key", 1, 0.0006),
    Made("alarms, 14 metrics of them", 7, 0.0002),
    Made("custom metrics", 10, 0.0004),
    Made("dashboard (three of an account are free; else up to 3.00 a month)", 1, 0.0042),
    Made(
        "Lambda, DynamoDB, EventBridge, SNS, SQS, S3, logs, for some thousand calls", 1, once=0.05
    ),
    Made("moves of an Elastic IP, below the 100 a month that are free", 50),
    Made("VPC, subnets, route tables, security groups, roles, two interfaces for a minute", 1),
)


def cost() -> float:
    """USD for a run."""
    return sum(made.cost for made in MADE)


def minutes() -> float:
    """All steps, and the clean-up: estimates, since nobody has run it at AWS."""
    return sum(step.minutes for step in (*FIRST, *STEPS)) + 6


def text(names: Names) -> str:
    """The whole plan, for people."""
    lines = [
        f"Account {names.account}, region {names.region}.",
        "",
        f"Makes, for about {minutes():.0f} minutes (it stops measuring after {LIMIT_MINUTES}):",
        f"  bucket {names.bucket}: the functions' code and the agent's package",
        f"  stack {names.control}: the product, from template.yaml by sam build and sam package",
        f"  stack {names.classic}: nodes and network, from examples/cluster/template.yaml",
        f"  queue {names.queue}: subscribes to the notices",
        "  an Elastic IP, two network interfaces and a route of its own",
        f"  role {names.role}: a copy of the functions' policy for addresses",
        "",
        "It reads the quotas first (quotas). Then it",
    ]
    lines += [f"  {step.does} ({', '.join(step.rows)})" for step in (*FIRST, *STEPS)]
    lines += ["", "and deletes all of it, the state table too, also if it fails or is stopped.", ""]
    lines.append(
        "Costs, by the published prices of us-east-1 (look them up before you rely on them):"
    )
    lines += [f"  {made.cost:5.3f} USD  {made.count:2} {made.what}" for made in MADE]
    lines.append(f"  {cost():5.3f} USD  in all")
    return "\n".join(lines)
