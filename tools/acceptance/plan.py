"""The plan that a dry run prints: the requirements, resources, steps and cost of a run."""

from __future__ import annotations

from dataclasses import dataclass

from tools.acceptance.run import Names
from tools.acceptance.steps import MEASUREMENT_STEPS, SETUP_STEPS

_CLEANUP_MINUTES = 6


@dataclass(frozen=True, slots=True)
class CostItem:
    """One kind of resource, with its hourly price per unit and any flat cost per run, in USD."""

    description: str
    count: int
    hourly: float = 0.0
    flat: float = 0.0

    @property
    def cost(self) -> float:
        """The cost of a full hour. A run is shorter, but AWS often bills each started hour."""
        return self.count * self.hourly + self.flat


COST_ITEMS = (
    CostItem("t4g.micro instances, each with an 8 GB gp3 volume", 2, 0.0084 + 0.0009),
    CostItem("public IPv4 addresses (one per node, and two Elastic IPs)", 4, 0.005),
    CostItem("VPC endpoint interfaces (EventBridge, Secrets Manager) for half the run", 4, 0.01),
    CostItem("secret for the Corosync key", 1, 0.0006),
    CostItem("alarms on 7 metrics", 2, 0.0007),
    CostItem("custom metrics", 10, 0.0004),
    CostItem("dashboard (the first three in an account are free)", 1, 0.0042),
    CostItem("hour of using Lambda, DynamoDB, EventBridge, SNS, SQS, S3 and logs", 1, flat=0.05),
    CostItem("Elastic IP moves (100 per month are free)", 50),
    CostItem("VPC with subnets, route tables, security groups and network interfaces", 1),
)


def estimate_cost() -> float:
    """Return the cost of a run in USD."""
    return sum(item.cost for item in COST_ITEMS)


def estimate_minutes() -> float:
    """Return the duration of a run. The figures have not been confirmed on real AWS."""
    return sum(step.minutes for step in (*SETUP_STEPS, *MEASUREMENT_STEPS)) + _CLEANUP_MINUTES


def format_plan(names: Names, limit_minutes: int) -> str:
    """Return the plan as text."""
    descriptions = [
        "Check the service quotas",
        *(step.description for step in (*SETUP_STEPS, *MEASUREMENT_STEPS)),
        "Delete all resources, including the state table, and write the report",
    ]
    steps = "\n".join(f"  {number:2}. {text}" for number, text in enumerate(descriptions, 1))
    costs = "\n".join(f"  {i.cost:5.3f}  {i.count:2} {i.description}" for i in COST_ITEMS)
    return f"""\
Acceptance test plan for account {names.account}, region {names.region}

The test deploys EIP Arbiter with a two-node cluster, measures failovers, and checks that AWS
behaves as the arbiter expects. It should take about {estimate_minutes():.0f} minutes.
It also cleans up after an error, after Ctrl-C, and at its time limit of {limit_minutes} minutes.

Requirements:
  A region without important clusters, with quota for 4 vCPUs, 2 Elastic IPs and 1 VPC
  Administrator credentials (not the root user's) that are valid for two hours
  On this machine: an accurate clock and outbound access to port 80

Resources to create:
  Stack {names.arbiter_stack}: the arbiter (template.yaml)
  Stack {names.cluster_stack}: the example cluster (examples/cluster/template.yaml)
  Bucket {names.bucket}: the Lambda code and the agent package
  Queue {names.queue}: receives the arbiter's notifications
  Role {names.role}: has a copy of the arbiter's policy for moving addresses
  A test Elastic IP, a test route and two network interfaces, for timing EC2 calls

Steps:
{steps}

Estimated cost in USD, at us-east-1 list prices (check the current prices for your region):
{costs}
  {estimate_cost():5.3f}  total"""
