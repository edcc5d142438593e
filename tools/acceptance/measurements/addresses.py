"""How EC2 handles Elastic IPs. These steps use a test address, not the cluster's address."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from typing import Any

from botocore.exceptions import ClientError

from tools.acceptance import evaluation
from tools.acceptance.checks import Result, pass_if
from tools.acceptance.errors import AcceptanceError, PrerequisiteError
from tools.acceptance.run import STANDALONE_TAG, Run, build_filters

UNKNOWN_INSTANCE = "i-0123456789abcdef0"
"""A well-formed ID of an instance that does not exist."""


def measure_moves(run: Run) -> list[Result]:
    """Time AssociateAddress, and how long DescribeAddresses takes to show each move."""
    ensure_test_address(run)
    interfaces, associations = [create_interface(run), create_interface(run)], list[str]()

    def move(interface: str) -> Callable[[], bool]:
        associations.append(associate(run, interface))
        return lambda: describe_test_address(run).get("AssociationId") == associations[-1]

    durations, lags = move_back_and_forth(run, interfaces, move)
    disassociate(run, associations[-1])
    for interface in interfaces:
        run.client("ec2").delete_network_interface(NetworkInterfaceId=interface)
    waited = run.timing.propagation_timeout
    return [
        evaluation.evaluate_call_times("associate", durations),
        evaluation.evaluate_describe_lag("describe_addresses", lags, waited),
    ]


def measure_moves_to_node(run: Run) -> list[Result]:
    """Move the test address to the standby node repeatedly, and time the call and the traffic.

    This may be slower than a move to an unattached interface, because EC2 must reconfigure a host.
    """
    timing, web = run.timing, run.account.web_client
    _, standby = run.get_active_and_standby()
    target, unattached = run.get_interface(run.get_instances()[standby]), create_interface(run)
    ip = describe_test_address(run)["PublicIp"]
    durations, lags = list[float](), list[float | None]()
    association = associate(run, unattached)
    for _ in range(max(1, timing.move_count // 4)):
        expects_page = run.has_measured("boot") and web.get_public_ip() and None not in lags
        # Wait until the previous association has stopped working, so that it is not measured.
        timing.poll(
            lambda: not web.fetch_node_name(ip), timing.client_timeout, timing.fast_poll_interval
        )
        with web.poll_page(ip) as responses:
            called_at = time.time()
            associate(run, target)
            returned_at = time.time()
            durations.append(returned_at - called_at)
            if expects_page:
                has_responded = timing.poll(responses.__len__, timing.client_timeout, 0.05)
                lags.append(max(0.0, responses[0].at - returned_at) if has_responded else None)
        association = associate(run, unattached)
    disassociate(run, association)
    run.client("ec2").delete_network_interface(NetworkInterfaceId=unattached)
    try:
        run.require("boot")
        require_client_ip(run)
        traffic = evaluation.evaluate_address_traffic(lags, timing.client_timeout)
    except AcceptanceError as error:
        is_skipped = isinstance(error, PrerequisiteError)
        traffic = Result("address_traffic", str(error), "skipped" if is_skipped else "error")
    return [evaluation.evaluate_call_times("associate_node", durations), traffic]


def measure_dry_runs(run: Run) -> list[Result]:
    """Time dry runs of AssociateAddress, then try one with an interface that was just deleted."""
    ec2, request = run.client("ec2"), {"AllocationId": ensure_test_address(run), "DryRun": True}
    interface, durations = create_interface(run), []
    target = {"NetworkInterfaceId": interface}
    if run.has_measured("cluster_stack"):
        target = {"InstanceId": run.get_instances()["n2"]}  # The arbiter uses the instance ID.
    for _ in range(max(1, run.timing.move_count // 4)):
        started = time.monotonic()
        try_call(ec2.associate_address, **request, **target)
        durations.append(time.monotonic() - started)
    ec2.delete_network_interface(NetworkInterfaceId=interface)
    not_found, code = "InvalidNetworkInterfaceID.NotFound", ""
    # EC2 is eventually consistent, so it may still find the interface at first.
    for _ in range(max(1, run.timing.move_count // 2)):
        code = try_call(ec2.associate_address, **request, NetworkInterfaceId=interface)
        if code == not_found:
            break
        time.sleep(run.timing.fast_poll_interval)
    return [
        Result("dry_run", code, pass_if(code in {not_found, "DryRunOperation"})),
        evaluation.evaluate_call_times("dry_run_time", durations),
    ]


def check_unknown_instance(run: Run) -> list[Result]:
    """Describe an instance that does not exist."""
    code = try_call(run.client("ec2").describe_instances, InstanceIds=[UNKNOWN_INSTANCE])
    return [Result("unknown_instance", code, pass_if(code == "InvalidInstanceID.NotFound"))]


def check_termination(run: Run) -> list[Result]:
    """Terminate the standby node while it has the test address. This must be the last step."""
    _, standby = run.get_active_and_standby()
    instance, timeout = run.get_instances()[standby], run.timing.propagation_timeout
    association = associate(run, run.get_interface(instance))

    def get_association() -> Any:
        return describe_test_address(run).get("AssociationId")

    # A stale description from before the association would be mistaken for a disassociation.
    if measure_lag(lambda: get_association() == association, timeout) is None:
        disassociate(run, association)
        raise PrerequisiteError("describe_addresses")
    run.client("ec2").terminate_instances(InstanceIds=[instance])
    started = time.monotonic()
    run.timing.wait_for(
        lambda: run.describe_instance(instance)["State"]["Name"] == "terminated",
        f"{instance} to terminate",
        run.timing.stack_timeout,
    )
    if not run.timing.poll(lambda: not get_association(), timeout, run.timing.fast_poll_interval):
        message = "the address is still associated"
        return [Result("terminated", message, "unexpected", {"disassociate": None})]
    seconds = time.monotonic() - started
    interfaces = run.describe_instance(instance)["NetworkInterfaces"]
    message = f"disassociated after {seconds:.0f} s; {len(interfaces)} network interfaces remain"
    return [Result("terminated", message, pass_if(not interfaces), {"disassociate": seconds})]


def ensure_test_address(run: Run) -> str:
    """Allocate the test address on first use, and return its allocation ID.

    The ID is cached instead of looked up, because EC2 may not list a new address yet, and every
    additional address costs money.
    """
    if not run.test_address:
        ec2 = run.client("ec2")
        run.test_address = ec2.allocate_address(
            Domain="vpc", TagSpecifications=_build_tags(run, "elastic-ip")
        )["AllocationId"]
        filters = build_filters({"allocation-id": [run.test_address]})
        run.timing.wait_for(
            lambda: ec2.describe_addresses(Filters=filters)["Addresses"],
            "EC2 to list the test Elastic IP",
            run.timing.propagation_timeout,
        )
    return run.test_address


def describe_test_address(run: Run) -> Any:
    """Return EC2's description of the test address."""
    response = run.client("ec2").describe_addresses(AllocationIds=[ensure_test_address(run)])
    return response["Addresses"][0]


def create_interface(run: Run) -> str:
    """Create an unattached network interface and return its ID."""
    response = run.client("ec2").create_network_interface(
        SubnetId=run.ensure_network()["FirstSubnet"],
        TagSpecifications=_build_tags(run, "network-interface"),
    )
    return str(response["NetworkInterface"]["NetworkInterfaceId"])


def associate(run: Run, interface: str) -> str:
    """Associate the test address with an interface, and return the association ID."""
    response = run.client("ec2").associate_address(
        AllocationId=ensure_test_address(run), NetworkInterfaceId=interface, AllowReassociation=True
    )
    return str(response["AssociationId"])


def disassociate(run: Run, association: str) -> None:
    """Remove an association by the ID that `associate` returned. A lookup could be stale."""
    run.client("ec2").disassociate_address(AssociationId=association)


def require_client_ip(run: Run) -> None:
    """Raise `AcceptanceError` if the nodes' security group could not be opened to this machine."""
    if not run.account.web_client.get_public_ip():
        raise AcceptanceError("This machine's public IP address is unknown")


def move_back_and_forth(
    run: Run, interfaces: Sequence[str], move: Callable[[str], Callable[[], bool]]
) -> tuple[list[float], list[float | None]]:
    """Move an address or a route between two interfaces repeatedly.

    `move` makes one EC2 call, and returns a function that checks whether EC2 shows the change.

    Returns:
        The duration of each call, and the time until each change was visible.
    """
    durations, lags = list[float](), list[float | None]()
    for index in range(run.timing.move_count):
        started = time.monotonic()
        is_visible = move(interfaces[index % 2])
        durations.append(time.monotonic() - started)
        if None not in lags:  # One timeout decides the check, so do not wait for more.
            lags.append(measure_lag(is_visible, run.timing.propagation_timeout))
    return durations, lags


def measure_lag(is_visible: Callable[[], bool], timeout: float) -> float | None:
    """Return the seconds until a change is visible: 0 if immediately, None after the timeout."""
    started = time.monotonic()
    if is_visible():
        return 0.0
    while time.monotonic() - started < timeout:
        time.sleep(0.1)
        if is_visible():
            return time.monotonic() - started
    return None


def try_call(operation: Callable[..., Any], **parameters: Any) -> str:
    """Call an AWS operation, and return its error code or "no error"."""
    try:
        operation(**parameters)
    except ClientError as error:
        return str(error.response["Error"]["Code"])
    return "no error"


def _build_tags(run: Run, resource_type: str) -> list[dict[str, Any]]:
    """Return the `TagSpecifications` by which the cleanup finds a resource outside the stacks."""
    tags = [{"Key": key, "Value": run.names.run} for key in (STANDALONE_TAG, "Name")]
    return [{"ResourceType": resource_type, "Tags": tags}]
