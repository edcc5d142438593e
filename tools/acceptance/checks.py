"""The checks that the report contains, in the order in which they run, and their results."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

Status = Literal["passed", "unexpected", "error", "skipped", "unsupported"]
STATUS_MEANINGS: Mapping[Status, str] = {
    "passed": "The measurement matches what EIP Arbiter expects.",
    "unexpected": "The measurement finished, but does not match what EIP Arbiter expects.",
    "error": "The measurement could not be finished.",
    "skipped": "The check requires another check that did not pass, or the run was stopped.",
    "unsupported": "The check cannot run in the AWS emulator.",
}


@dataclass(frozen=True, slots=True)
class Check:
    """The description of one check in the report.

    Attributes:
        question: What the check finds out.
        expected: The behavior that EIP Arbiter was designed for.
        remediation: The consequence of any other behavior, and what the user should do.
    """

    question: str
    expected: str
    remediation: str


@dataclass(frozen=True, slots=True)
class Result:
    """The result of one check.

    Attributes:
        id: The check's key in `CHECKS`.
        message: What was measured, or why nothing was measured.
        status: One of `STATUS_MEANINGS`.
        values: The measured numbers, in seconds unless the key names a count. None means that the
            awaited event did not occur in time.
        waited: How many seconds the run waited for each value that may be None.
    """

    id: str
    message: str
    status: Status
    values: Mapping[str, float | None] = field(default_factory=dict)
    waited: Mapping[str, float] = field(default_factory=dict)

    @property
    def is_measured(self) -> bool:
        """True if the measurement finished, whether or not it passed."""
        return self.status in {"passed", "unexpected"}


def pass_if(condition: object) -> Status:
    """Return the status of a finished measurement that passes if `condition` is true."""
    return "passed" if condition else "unexpected"


_TAG_COMMAND = "`aws ec2 create-tags --resources ID --tags Key=eip-arbiter:cluster,Value=CLUSTER`"
_SEND_REPORT = "No setting fixes this. Please send us this report."
_NO_ACTION = "No action is needed."
_SLOW_CALLS = (
    "The arbiter's EC2 calls time out and are retried, so failovers take longer. "
    "See EC2_READ_SECONDS under Recommended settings."
)
_SLOW_FOR_CLIENTS = (
    "Clients take longer to recover than documented, so plan with the measured time. If the web "
    "page never loaded, allow outbound traffic from this machine to port 80, or pass this "
    "machine's public IP address with --client-address."
)
_BAD_FAILOVER = (
    "This kind of failover is slow or needs manual intervention. Run the test again with --keep, "
    "then run `eip-arbiter doctor acceptance` for instructions. If the previously active node "
    "stops reporting, it lost its access to AWS together with the Elastic IP. In that case, "
    "deploy the example cluster with PrivateEndpoints=yes."
)
_NO_REPORTS = "After a node loses the Elastic IP, it cannot report to the arbiter for minutes."
_FORGERY = (
    "Administrators can forge these events. Deny events:PutEvents on the arbiter's event bus in "
    "their IAM policies."
)
_BUS_FALLBACK = (
    "Please send us this report. The section Event bus policy in docs/security.md describes how to "
    "remove the checks, which allows forged reports."
)
_NO_MONITORING = (
    "Failovers are not affected. Use `eip-arbiter status` and `eip-arbiter history` instead."
)
_UNAUTHORIZED = "yes, with UnauthorizedOperation"
_ACCESS_DENIED = "no, it fails with AccessDeniedException"
_FAST_CALLS = "a median of less than 5 s"
_GOOD_FAILOVER = "yes, the service and all routes move, and no node stays banned"

# fmt: off
CHECKS: Mapping[str, Check] = {
    "quotas": Check(
        "Are the service quotas sufficient, as far as they can be read?",
        "4 vCPUs, 2 Elastic IPs, 1 VPC and 10 concurrent Lambda executions are available",
        "Lambda may throttle node reports. Request more concurrent executions in Service Quotas."),
    "arbiter_stack": Check(
        "Does the arbiter's stack deploy?", "yes, with a function URL and an event bus policy",
        "If function URLs are unavailable, see Set parameters in docs/deploy.md. If EventBridge "
        "rejects the bus policy, see Event bus policy in docs/security.md. For any other error, "
        "fix the cause that CloudFormation reports and run the test with --resume."),
    "cluster_stack": Check(
        "Does the example cluster deploy?", "yes",
        "Fix the cause that CloudFormation reports, or use another --region."),
    "tags": Check(
        "Which resources did CloudFormation give the cluster tag?",
        "both instances, and optionally their network interfaces",
        "The arbiter ignores instances without the cluster tag, so the test added it. "
        f"For your own nodes, run {_TAG_COMMAND}."),
    "systems_manager": Check(
        "Does Systems Manager reach both nodes?", "yes",
        "The test cannot run commands on the nodes. Find the cause in their console output, then "
        "run the test with --resume."),
    "boot": Check(
        "Do both nodes finish their first boot?", "yes",
        "The cluster was not set up. On the affected node, run "
        "`sh /var/cache/eip-agent/example-cluster-bootstrap all`."),
    "doctor": Check(
        "Does `eip-arbiter doctor` report a healthy cluster?", "yes, without any repair",
        "Failovers do not work until the cluster is healthy. If the error is "
        "UnauthorizedOperation, tag each node's instance and network interface with "
        f"{_TAG_COMMAND}. If the error persists, "
        "check for a service control policy that denies ec2:AssociateAddress. If EC2 does not "
        "confirm the move, see the check `associate`."),
    "node_doctor": Check(
        "Does `eip-agent doctor` pass on both nodes?", "yes",
        "A failover to the affected node will not work. Follow the instructions in each finding."),
    "dry_run": Check(
        "What does a dry run of AssociateAddress return for a deleted network interface?",
        "DryRunOperation or InvalidNetworkInterfaceID.NotFound",
        f"`eip-arbiter doctor` may be wrong about whether a standby node is ready. {_SEND_REPORT}"),
    "dry_run_time": Check(
        "How long does a dry run of AssociateAddress take?", _FAST_CALLS,
        "The arbiter cannot verify that a standby node is ready. "
        "See EC2_READ_SECONDS under Recommended settings."),
    "unknown_instance": Check(
        "What does DescribeInstances return for an unknown instance?", "InvalidInstanceID.NotFound",
        "The arbiter logs a different reason when it rejects a report from an unknown instance. "
        f"{_NO_ACTION}"),
    "associate": Check(
        "How long does AssociateAddress take for an unattached network interface?", _FAST_CALLS,
        _SLOW_CALLS),
    "describe_addresses": Check(
        "How long does DescribeAddresses return the old association?", "less than 60 s",
        f"The arbiter may repeat a move, which is harmless. {_NO_ACTION}"),
    "replace_route": Check("How long does ReplaceRoute take?", _FAST_CALLS, _SLOW_CALLS),
    "describe_routes": Check(
        "How long does DescribeRouteTables return the old route?", "less than 15 s",
        "A move soon after another move may skip a route table until the arbiter's next check, "
        "which runs every minute. Wait a minute between manual failovers of an overlay IP."),
    "dry_run_route": Check(
        "What does a dry run of ReplaceRoute do?", "it returns DryRunOperation and changes nothing",
        "The arbiter's periodic checks may give wrong results or change routes. "
        "Deploy with EnableOverlayIps=false."),
    "forged_report": Check("Can an administrator forge a node report?", _ACCESS_DENIED, _FORGERY),
    "forged_alert": Check("Can an administrator forge an alert?", _ACCESS_DENIED, _FORGERY),
    "alarm": Check(
        "Does a CloudWatch alarm reach the SNS topic?", "yes",
        "Alarms are not delivered. Check that the topic is not encrypted with alias/aws/sns."),
    "node_report": Check(
        "Can a node send an event under its own identity?", "yes",
        f"The nodes cannot report. {_BUS_FALLBACK}"),
    "impersonation": Check(
        "Can a node send an event under another node's identity?", _ACCESS_DENIED,
        "One node can impersonate another. Remove any other events:PutEvents permissions from "
        "the nodes' role."),
    "function_url": Check(
        "Does a node reach the arbiter via the function URL?", "yes",
        "Failovers depend on EventBridge and are slightly slower. "
        "Set EnableFunctionUrl to false in template.yaml."),
    "failover": Check("Does a manual failover work?", _GOOD_FAILOVER, _BAD_FAILOVER),
    "failover_client": Check(
        "How long is the web page down during the manual failover?", "less than 30 s",
        _SLOW_FOR_CLIENTS),
    "notification": Check(
        "Is the manual failover announced on the SNS topic?", "yes",
        "No emails are sent about failovers. Find the error in the reconciler's log."),
    "switchover": Check(
        "Does moving the resource with Pacemaker work?", _GOOD_FAILOVER, _BAD_FAILOVER),
    "switchover_client": Check(
        "How long is the web page down while Pacemaker moves the resource?", "less than 30 s",
        _SLOW_FOR_CLIENTS),
    "power_loss": Check(
        "Does the cluster fail over after a hard reset of the active node?", _GOOD_FAILOVER,
        _BAD_FAILOVER),
    "power_loss_client": Check(
        "How long is the web page down after the hard reset?", "less than 30 s", _SLOW_FOR_CLIENTS),
    "route_traffic": Check(
        "How long does traffic take to follow a route change?", "less than 2 s",
        "Clients of an overlay IP still reach the old node for this long. "
        "Plan with the measured time."),
    "ipv4_outage": Check(
        "How long is a node without IPv4 access to AWS when it receives or loses an Elastic IP?",
        "less than 20 s after association, and less than 300 s after disassociation",
        "A node that has only IPv4 cannot report for this long. Give the nodes IPv6 "
        "or PrivateEndpoints=yes."),
    "ipv6_outage": Check(
        "How long is a node without IPv6 access to AWS when it receives or loses an Elastic IP?",
        "no outage", f"{_NO_REPORTS} Deploy the example cluster with PrivateEndpoints=yes."),
    "metadata_lag": Check(
        "How long does instance metadata take to show that an Elastic IP moved?", "less than 45 s",
        f"The status may show an outage although the address has moved. {_SEND_REPORT}"),
    "metadata_availability": Check(
        "Is instance metadata available while the node has no public IPv4 address?",
        "yes, for every request",
        f"The agent cannot confirm where the address is during a move. {_SEND_REPORT}"),
    "endpoint_outage": Check(
        "How long are VPC endpoints unreachable when a node receives or loses an Elastic IP?",
        "no outage", f"{_NO_REPORTS} Use IPv6 or one Elastic IP per node."),
    "dashboard": Check(
        "What does the dashboard function return?", "HTML that lists both nodes", _NO_MONITORING),
    "metrics": Check("Do the dashboard's graphs show the failovers?", "yes", _NO_MONITORING),
    "logs": Check(
        "Does a log search by level and rule ID find an arbiter decision?", "yes", _NO_MONITORING),
    "arbiter_events": Check(
        "Does the event bus policy deny events from the arbiter's own functions?", "no",
        f"Pager and chat integrations receive no alerts. {_BUS_FALLBACK}"),
    "event_latency": Check(
        "How long does EventBridge take to invoke the arbiter?", "a median of less than 1 s",
        "Without the function URL, failovers take this much longer. Keep the URL enabled."),
    "associate_node": Check(
        "How long does AssociateAddress take for a running instance?", _FAST_CALLS, _SLOW_CALLS),
    "address_traffic": Check(
        "How soon after AssociateAddress does an internet client reach the node?", "less than 20 s",
        _SLOW_FOR_CLIENTS),
    "policy_untagged": Check(
        "Does the arbiter's IAM policy deny a move to an untagged node?", _UNAUTHORIZED,
        f"Only the arbiter's code, not IAM, limits where an address can be moved. {_SEND_REPORT}"),
    "policy_instance": Check(
        "Does the policy allow a move by instance ID if only the instance is tagged?", "yes",
        "A node cannot receive the address unless its network interface is tagged. "
        f"Tag each interface with {_TAG_COMMAND}."),
    "policy_interface": Check(
        "Does the policy allow a move by interface ID if only the interface is tagged?", "yes",
        f"The instances must be tagged too, as in the standard setup. Run {_TAG_COMMAND}."),
    "policy_other_stack": Check(
        "Does the policy deny moving an address that is tagged for another stack?", _UNAUTHORIZED,
        "Only the arbiter's code, not IAM, isolates two stacks. Deploy one stack per region."),
    "terminated": Check(
        "Does a terminated instance lose its Elastic IP and its network interface?", "yes",
        f"The next failover takes the address from the terminated instance. {_NO_ACTION}"),
}
# fmt: on
