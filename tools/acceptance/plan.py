"""The plan that is printed without --yes: the requirements, resources, checks and cost of a run."""

from __future__ import annotations

from dataclasses import dataclass

from tools.acceptance.checks import CHECKS
from tools.acceptance.run import StackNames


@dataclass(frozen=True, slots=True)
class CostItem:
    """One kind of resource.

    Attributes:
        description: What AWS bills.
        count: The number of units.
        hourly_usd: The price of one unit for an hour. AWS often bills each started hour.
    """

    description: str
    count: int
    hourly_usd: float


COST_ITEMS = (
    CostItem("t4g.micro instances, each with an 8 GB gp3 volume", 2, 0.0084 + 0.0009),
    CostItem("public IPv4 addresses (one per node, and two Elastic IPs)", 4, 0.005),
    CostItem("secret for the Corosync key", 1, 0.0006),
    CostItem("alarms on 7 metrics", 2, 0.0007),
    CostItem("custom metrics", 10, 0.0004),
    CostItem("dashboard (the first three in an account are free)", 1, 0.0042),
    CostItem("hour of using Lambda, DynamoDB, EventBridge, SNS, SQS, S3 and logs", 1, 0.05),
)


def format_plan(name: str) -> str:
    """Return the plan for the run with this name."""
    stacks = StackNames.for_run(name)
    checks = "\n".join(f"  {check.id}: {check.expectation}" for check in CHECKS)
    costs = "\n".join(
        f"  {item.count * item.hourly_usd:5.3f}  {item.count:2} {item.description}"
        for item in COST_ITEMS
    )
    total = sum(item.count * item.hourly_usd for item in COST_ITEMS)
    return f"""\
The acceptance test deploys EIP Arbiter with a two-node cluster, checks that AWS behaves as the
project assumes, and measures three failovers. We estimate that it takes 45 minutes and costs
${total:.2f}. Checks that time out can add another hour.

The test deletes its stacks at the end, and also after an error or Ctrl-C. Before that, it saves
the stacks' events and the logs in dist/acceptance/, without credentials.

Requirements:
  A sandbox account, not one that runs production, because the test creates IAM roles and policies
  A region without important clusters, in which EC2 has an IPv6 endpoint
  Free quota for 4 vCPUs, 2 Elastic IPs and 1 VPC
  Administrator credentials that are valid for two hours
  Outbound access to port 80 from this machine

Resources to create:
  Stack {stacks.bucket}: a bucket for the functions' code and the agent's installer
  Stack {stacks.arbiter}: the arbiter (template.yaml)
  Stack {stacks.fixtures}: a second Elastic IP, and a queue for the arbiter's events
  Stack {stacks.cluster}: the example cluster (examples/cluster/template.yaml)
  Bucket eip-arbiter-installer-ACCOUNT-REGION: shared by every `eip-arbiter join`, so it is not
    deleted. Its files expire after one day.

Checks:
{checks}

Estimated cost of one hour in USD, at us-east-1 list prices:
{costs}
  {total:5.3f}  total

Nothing was created. To start the test, add --yes and --account. For example:
  make acceptance ARGS="--yes --account 123456789012 --region eu-central-1"
"""
