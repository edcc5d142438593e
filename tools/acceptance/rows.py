"""What is asked of the account, in the order of the report, and how an answer looks. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

Verdict = Literal["as expected", "otherwise", "failed", "not measured", "not seen here"]
Figures = Mapping[str, float | None]


@dataclass(frozen=True, slots=True)
class Question:
    """One row: what is asked, and what the product was built to expect.

    `cure`: what follows where the answer is another one, and what to do about it.
    """

    asks: str
    expects: str
    cure: str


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

    @property
    def is_answered(self) -> bool:
        """Whether the account has answered, as expected or not."""
        return self.verdict in {"as expected", "otherwise"}


TAG_IT = "`aws ec2 create-tags --resources ID --tags Key=eip-arbiter:cluster,Value=CLUSTER`"
_OURS = "No setting cures that: please send us this report."
_SLOW = "Moves time out and are repeated, so failovers take longer. See EC2_READ_SECONDS below."
_CLIENT = (
    "Clients need longer than the README says: plan with the measured time. If the page never "
    "answered, open port 80 outwards here, or name this machine's public address: --client-address."
)
_FAILOVER = (
    "This kind of failover is slow or needs a person. Run again with --keep, then "
    "`eip-arbiter doctor acceptance` says what to type. If the old node stops reporting, it has "
    "lost its way to AWS with the address: deploy with PrivateEndpoints=yes."
)
_OTHER_WAY = "A node cannot report for minutes after the Elastic IP left it."
_FORGED = "Administrators can forge it. Deny events:PutEvents on the bus in their own policies."
_EMPTY = "Failovers are not affected. Use `eip-arbiter status` and `history` instead."
_REFUSED, _DENIED = "yes: UnauthorizedOperation", "no: AccessDeniedException"

# fmt: off
QUESTIONS: Mapping[str, Question] = {
    "quotas": Question(
        "Do the quotas leave room?",
        "4 vCPUs, 2 Elastic IPs, 1 VPC, 10 Lambda executions, if readable",
        "Reports can be throttled. Ask for more concurrent executions in Service Quotas."),
    "control_stack": Question(
        "Does the arbiter's stack deploy?", "yes, with a function URL",
        "Without a function URL, deploy with EnableFunctionUrl=false: failovers then need "
        "EventBridge. For any other reason, correct what CloudFormation names, then run with "
        "--resume."),
    "nodes_stack": Question(
        "Does the classic stack deploy?", "yes",
        "Correct what CloudFormation names, or take another --region."),
    "tags": Question(
        "What did CloudFormation tag?", "both instances; their interfaces or not",
        f"The arbiter ignores an instance without the tag. The run added it: {TAG_IT}."),
    "commands": Question(
        "Does Systems Manager reach both nodes?", "yes",
        "The run cannot look into the nodes. The console output says why; then run with --resume."),
    "boot": Question(
        "Do both first boots finish?", "yes",
        "There is no cluster. On the node, run `sh /var/cache/eip-agent/classic-bootstrap all`."),
    "doctor": Question(
        "Does the arbiter's `doctor` find the cluster healthy?", "yes, without help",
        "No failover works until it does. For UnauthorizedOperation, tag each node's instance and "
        f"interface, {TAG_IT}, then run `pcs resource cleanup` on a node. If that does not help, "
        "look for a service control policy that denies ec2:AssociateAddress. If EC2 does not "
        "confirm the move, see the row `associate`."),
    "node_doctor": Question(
        "Does `eip-agent doctor` pass on both nodes?", "no check fails",
        "A failover to that node does not work. Each finding says what to type."),
    "dry_run": Question(
        "What does a dry run say about a missing interface?", "DryRunOperation, or NotFound",
        f"`doctor` can misjudge a standby. {_OURS}"),
    "dry_run_time": Question(
        "How long does a dry run take?", "a median of less than 5 s",
        "`doctor` and the per-minute check cannot judge a standby. See EC2_READ_SECONDS below."),
    "unknown_instance": Question(
        "What does EC2 say about an unknown instance?", "InvalidInstanceID.NotFound",
        "The log has another reason for a rejected report. You need to do nothing."),
    "associate": Question(
        "How long does AssociateAddress take?", "a median of less than 5 s", _SLOW),
    "describe": Question(
        "How long does DescribeAddresses show the old place?", "less than 60 s",
        "The per-minute check repeats a move, which does no harm. You need to do nothing."),
    "replace_route": Question(
        "How long does ReplaceRoute take?", "a median of less than 5 s", _SLOW),
    "describe_routes": Question(
        "How long does DescribeRouteTables show the old route?", "less than 15 s",
        "A repeated move can skip a table until the per-minute check. Wait a minute between "
        "ordered failovers of an overlay address."),
    "dry_run_route": Question(
        "What does a dry run of ReplaceRoute do?", "it answers DryRunOperation and changes nothing",
        "The per-minute check misjudges or changes routes. Deploy with EnableOverlayIps=false."),
    "forged_report": Question("Can an administrator send a node's report?", _DENIED, _FORGED),
    "forged_notice": Question("Can an administrator send a notice?", _DENIED, _FORGED),
    "alarm": Question(
        "Does an alarm reach the SNS topic?", "yes",
        "Nobody gets alarms. Check that the topic has no encryption with alias/aws/sns."),
    "own_report": Question(
        "Can a node send an event in its own name?", "yes",
        "No node can report. Give the nodes' role events:PutEvents on the bus without the "
        "condition on ec2:SourceInstanceARN, and please send us this report."),
    "identity": Question(
        "Can a node send an event in another node's name?", _DENIED,
        "One node can speak for another. Remove other events:PutEvents grants from its role."),
    "function_url": Question(
        "Does the function URL take a node's report?", "yes",
        "Failovers need EventBridge and are a little slower. Deploy with EnableFunctionUrl=false."),
    "order": Question(
        "You order a failover", "the service and all routes move, and no node stays banned",
        _FAILOVER),
    "order_client": Question(
        "How long does a client outside get no page?", "less than 30 s", _CLIENT),
    "own_notice": Question(
        "Is that move announced on the SNS topic?", "yes",
        "Nobody gets mail about moves. The log of the arbitration function has the refusal."),
    "switchover": Question("You move the resource with Pacemaker", "as for `order`", _FAILOVER),
    "switchover_client": Question("The client's gap then", "less than 30 s", _CLIENT),
    "power_loss": Question("The active node's kernel restarts", "as for `order`", _FAILOVER),
    "power_loss_client": Question("The client's gap then", "less than 30 s", _CLIENT),
    "packets": Question(
        "How long do packets take to follow a changed route?", "less than 2 s",
        "Clients of an overlay address reach the old node for that long: plan with that time."),
    "way_ipv4": Question(
        "How long is AWS unreachable by IPv4 when an Elastic IP arrives, and when it leaves?",
        "less than 20 s, and less than 300 s",
        "A node with only IPv4 cannot report for that long. Give the nodes IPv6, a NAT gateway or "
        "PrivateEndpoints=yes, and see `start timeout` below."),
    "way_ipv6": Question(
        "The same by IPv6", "no interruption", f"{_OTHER_WAY} Deploy with PrivateEndpoints=yes."),
    "metadata_lag": Question(
        "How late does the metadata service show a move?", "less than 45 s",
        "Nodes report drift that is none. See metadata_lag_seconds below."),
    "metadata_alone": Question(
        "Does it answer while the node has no public IPv4 address?", "each time",
        f"A start waits for longer. {_OURS}"),
    "way_endpoint": Question(
        "As `way_ipv4`, by VPC endpoints", "no interruption",
        f"{_OTHER_WAY} Use IPv6 or a NAT gateway."),
    "widget": Question("Does the dashboard's page answer?", "HTML that names both nodes", _EMPTY),
    "search": Question("Do the dashboard's graphs find the moves?", "yes", _EMPTY),
    "logs": Question("Does a search by level and rule find a decision?", "yes", _EMPTY),
    "event_latency": Question(
        "How long does EventBridge take to invoke the arbiter?", "a median of less than 1 s",
        "Failovers without the function URL are that much slower. Keep EnableFunctionUrl=true."),
    "associate_node": Question(
        "How long does AssociateAddress take towards a node?", "a median of less than 5 s", _SLOW),
    "reach": Question(
        "How long after that call does a client outside reach the node?", "less than 20 s",
        _CLIENT),
    "untagged": Question(
        "Does the functions' policy refuse a node without any tag?", _REFUSED,
        "IAM does not limit where the functions move an address; only their code does. "
        f"{_OURS}"),
    "by_instance": Question(
        "Does it allow a move by instance id if only the instance has the tag?", "yes",
        f"Nodes without a tag on their interface get no address. Tag each interface: {TAG_IT}."),
    "by_interface": Question(
        "Does it allow a move by interface id if only the interface has the tag?", "yes",
        f"Nodes need the tag on the instance too, as the setup says: {TAG_IT}."),
    "other_stack": Question(
        "Does it refuse an address that is tagged for another stack?", _REFUSED,
        "IAM does not keep two stacks apart; only their code does. Use one stack in a region."),
    "terminated": Question(
        "Does EC2 remove an Elastic IP from a terminated instance?", "yes, and its interface",
        "The next failover takes the address from it. You need to do nothing."),
}
# fmt: on


def not_seen(row_id: str, why: str) -> Row:
    """A row that this account cannot answer."""
    return Row(row_id, why, "not seen here")


def failed(row_id: str, why: str) -> Row:
    """A row whose step did not come to an end."""
    return Row(row_id, why, "failed")


def not_measured(row_id: str, why: str) -> Row:
    """A row that was not tried: another one failed, or the run ended before."""
    return Row(row_id, why, "not measured")
