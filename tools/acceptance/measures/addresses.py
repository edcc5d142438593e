"""Elastic IPs at EC2, with an address and interfaces of the run's own."""

from __future__ import annotations

import functools
import time
from collections.abc import Callable, Sequence
from typing import Any

from botocore.exceptions import ClientError

from tools.acceptance import judge
from tools.acceptance.outside import asking
from tools.acceptance.rows import Row, failed, not_measured
from tools.acceptance.run import LOOSE_TAG, Run
from tools.acceptance.waiting import AcceptanceError, NeedsError

NO_INSTANCE = "i-0123456789abcdef0"
"""It has the right form and belongs to nothing."""


def tagged(kind: str, run: Run) -> list[dict[str, Any]]:
    """How something is marked that is in no stack, so that a clean-up finds it."""
    tags = [{"Key": LOOSE_TAG, "Value": run.names.run}, {"Key": "Name", "Value": run.names.run}]
    return [{"ResourceType": kind, "Tags": tags}]


def own_address(run: Run) -> str:
    """The allocation id of the address to measure with, which is not the cluster's.

    It is remembered: EC2's list may not have a new address yet, and each one more costs money.
    """
    if not run.own_address:
        made = run.account.client("ec2").allocate_address(
            Domain="vpc", TagSpecifications=tagged("elastic-ip", run)
        )
        run.own_address = str(made["AllocationId"])
        run.pace.until(lambda: _is_known(run), "EC2 knows the run's own address", run.pace.message)
    return run.own_address


def _is_known(run: Run) -> bool:
    mine = [{"Name": "allocation-id", "Values": [run.own_address]}]
    return bool(run.account.client("ec2").describe_addresses(Filters=mine)["Addresses"])


def spare_interface(run: Run) -> str:
    """Makes an interface that belongs to no instance."""
    ec2 = run.account.client("ec2")
    subnet = run.network()["FirstSubnet"]
    made = ec2.create_network_interface(
        SubnetId=subnet, TagSpecifications=tagged("network-interface", run)
    )["NetworkInterface"]["NetworkInterfaceId"]
    return str(made)


def associate(run: Run, interface: str) -> str:
    """Puts the run's own address on an interface; returns the id of the association."""
    made = run.account.client("ec2").associate_address(
        AllocationId=own_address(run), NetworkInterfaceId=interface, AllowReassociation=True
    )
    return str(made["AssociationId"])


def free(run: Run, association: str) -> None:
    """Takes it off again, by the id that the call gave: EC2's descriptions may be late."""
    run.account.client("ec2").disassociate_address(AssociationId=association)


def described(run: Run) -> Any:
    """What EC2 says of the run's own address."""
    found = run.account.client("ec2").describe_addresses(AllocationIds=[own_address(run)])
    return found["Addresses"][0]


def moves(run: Run) -> list[Row]:
    """Moves the address to and fro between two interfaces, and looks after each move."""
    own_address(run)
    places, made = [spare_interface(run), spare_interface(run)], list[str]()

    def move(place: str) -> Callable[[], bool]:
        made.append(associate(run, place))
        return lambda: described(run).get("AssociationId") == made[-1]

    calls, lags = to_and_fro(run, places, move)
    free(run, made[-1])
    for interface in places:
        run.account.client("ec2").delete_network_interface(NetworkInterfaceId=interface)
    return [judge.calls("associate", calls), judge.shown("describe", lags, run.pace.message)]


def to_a_node(run: Run) -> list[Row]:
    """Moves the address to the standby again and again: the call's time, and the packets' after it.

    EC2 has to program a host for this, which it need not for an interface without an instance.
    """
    standby = run.holder()[1]
    there, spare = run.interface(run.instances()[standby]), spare_interface(run)
    ip, calls, lags = described(run)["PublicIp"], list[float](), list[float | None]()
    made = associate(run, spare)
    for _ in range(max(1, run.pace.moves // 4)):
        is_asked = run.has("boot") and run.account.outside.address() and None not in lags
        # Or a page of the round before would count.
        run.pace.within(lambda: not run.account.outside.page(ip), run.pace.client, run.pace.look)
        with asking(run.account.outside, ip) as answers:
            began = time.time()
            associate(run, there)
            calls.append(time.time() - began)
            if is_asked:
                came = run.pace.within(answers.__len__, run.pace.client, 0.05)
                lags.append(max(0.0, answers[0].at - began - calls[-1]) if came else None)
        made = associate(run, spare)
    free(run, made)
    run.account.client("ec2").delete_network_interface(NetworkInterfaceId=spare)
    try:
        run.need("boot")
        need_client(run)
        reach = judge.reach(lags, run.pace.client)
    except NeedsError as error:
        reach = not_measured("reach", str(error))
    except AcceptanceError as error:
        reach = failed("reach", str(error))
    return [judge.calls("associate_node", calls), reach]


def need_client(run: Run) -> None:
    """Goes on only if the nodes let this machine in.

    Raises:
        AcceptanceError: They cannot.
    """
    if not run.account.outside.address():
        raise AcceptanceError("this machine's public address is not known")


def to_and_fro(
    run: Run, places: Sequence[str], move: Callable[[str], Callable[[], bool]]
) -> tuple[list[float], list[float | None]]:
    """Moves something between two places; returns the seconds of each call, and until it was shown.

    `move` makes one call, and returns what asks EC2 whether it shows that.
    """
    calls, lags = list[float](), list[float | None]()
    for number in range(run.pace.moves):
        began = time.monotonic()
        is_shown = move(places[number % 2])
        calls.append(time.monotonic() - began)
        if None not in lags:  # one wait in vain is enough
            lags.append(shown_after(is_shown, run.pace.message))
    return calls, lags


def shown_after(is_shown: Callable[[], bool], seconds: float) -> float | None:
    """Seconds until EC2 shows it; 0 where its first answer does, None where none does in time."""
    began = time.monotonic()
    first = True
    while time.monotonic() - began < seconds:
        if is_shown():
            return 0.0 if first else time.monotonic() - began
        first = False
        time.sleep(0.1)
    return None


def dry_run(run: Run) -> list[Row]:
    """Dry runs, timed, and one towards an interface that was deleted a moment ago."""
    ec2, address = run.account.client("ec2"), own_address(run)
    gone, seconds = spare_interface(run), []
    # As the arbiter asks, where there is a node.
    target = {"InstanceId": run.instances()["n2"]} if run.has("nodes_stack") else None
    for _ in range(max(1, run.pace.moves // 4)):
        began = time.monotonic()
        asked = {"AllocationId": address, **(target or {"NetworkInterfaceId": gone})}
        code(functools.partial(ec2.associate_address, **asked, DryRun=True))
        seconds.append(time.monotonic() - began)
    ec2.delete_network_interface(NetworkInterfaceId=gone)
    noticed = "InvalidNetworkInterfaceID.NotFound"
    answered = ""
    # EC2 may know the interface a while longer.
    for _ in range(max(1, run.pace.moves // 2)):
        answered = code(
            lambda: ec2.associate_address(
                AllocationId=own_address(run), NetworkInterfaceId=gone, DryRun=True
            )
        )
        if answered == noticed:
            break
        run.sleep(run.pace.look)
    return [
        judge.code("dry_run", answered, noticed, "DryRunOperation"),
        judge.calls("dry_run_time", seconds),
    ]


def unknown_instance(run: Run) -> list[Row]:
    """Asks for an instance that does not exist."""
    ec2 = run.account.client("ec2")
    answered = code(lambda: ec2.describe_instances(InstanceIds=[NO_INSTANCE]))
    return [judge.code("unknown_instance", answered, "InvalidInstanceID.NotFound")]


def code(call: Callable[[], Any]) -> str:
    """The code of the error in which a call ends."""
    try:
        call()
    except ClientError as error:
        return str(error.response["Error"]["Code"])
    return "no error"


def terminated(run: Run) -> list[Row]:
    """The last one: terminates the standby while it has the run's own address."""
    ec2 = run.account.client("ec2")
    _, standby = run.holder()
    instance = run.instances()[standby]
    made = associate(run, run.interface(instance))
    # Or a late description without any association would count as the answer.
    if shown_after(lambda: described(run).get("AssociationId") == made, run.pace.message) is None:
        free(run, made)
        raise NeedsError("describe")
    ec2.terminate_instances(InstanceIds=[instance])
    began = time.monotonic()

    def state() -> Any:
        return ec2.describe_instances(InstanceIds=[instance])["Reservations"][0]["Instances"][0]

    run.pace.until(
        lambda: state()["State"]["Name"] == "terminated",
        f"{instance} is terminated",
        run.pace.stack,
    )
    is_off = run.pace.within(
        lambda: "AssociationId" not in described(run), run.pace.message, run.pace.look
    )
    if not is_off:
        return [Row("terminated", "the address is still associated", "otherwise", {"off": None})]
    seconds, interfaces = time.monotonic() - began, len(state()["NetworkInterfaces"])
    measured = f"off after {seconds:.0f} s; {interfaces} interfaces are shown"
    return [Row("terminated", measured, judge.good(not interfaces), {"off": seconds})]
