"""Configurable assumptions about the latency and undocumented behavior of AWS.

`docs/internals/aws-assumptions.md` gives their sources and the consequences if they are false.
"""

from __future__ import annotations

import dataclasses


@dataclasses.dataclass(frozen=True, slots=True)
class Latencies:
    """The durations of AWS operations.

    The defaults come from published measurements, except that instances stop and start faster than
    on EC2, to keep the tests short.
    """

    associate_seconds: tuple[float, ...] = (1.0,)
    """Durations of `AssociateAddress`. Successive calls cycle through the values."""
    delivery_seconds: float = 0.08
    """The time from `PutEvents` until the event reaches a target."""
    other_move_seconds: float = 0.0
    """The duration of `DisassociateAddress` and of route changes. The cluster tests set it."""
    power_off_seconds: float = 4.0
    """The time from `StopInstances` until the machine loses power. See `power`."""
    stopped_seconds: float = 6.0
    """The time from the power loss until the instance's state is "stopped"."""
    pending_seconds: float = 2.0
    """The time from `StartInstances` until the machine boots."""
    dry_run_seconds: float = 0.5
    """The duration of a dry run of `AssociateAddress`."""


PUBLISHED = Latencies()
VARIABLE = Latencies(associate_seconds=(1, 10, 0, 5, 1, 2, 1, 0, 1, 0, 1, 2, 1, 0, 1, 0, 1))
"""All 17 published measurements. Their median is the default."""
INSTANT = Latencies(
    (0.0,), 0.0, power_off_seconds=0.0, stopped_seconds=0.0, pending_seconds=0.0, dry_run_seconds=0
)


@dataclasses.dataclass(slots=True)
class Assumptions:
    """Behavior that AWS does not clearly document, and that no public recording shows.

    The defaults are what we expect from AWS, and the tests run with both values of each field. The
    fields of `AwsEmulator.assumptions` can be changed at any time.
    """

    by_instance_checks_interface: bool = False
    """`AssociateAddress` by instance ID also requires permission for the interface."""
    by_interface_checks_instance: bool = False
    """`AssociateAddress` by interface ID also requires permission for the instance."""
    unknown_instances_are_omitted: bool = False
    """`DescribeInstances` returns an empty list for an unknown ID instead of an error."""
    route_changes_are_delayed: bool = False
    """A changed route takes effect `alternative_responses.ROUTE_SECONDS` after the call."""
    instance_variable_is_resolved: bool = True
    """The policies for `PutEvents` can use `${ec2:SourceInstanceARN}` as a value."""
    url_authorizes_nodes: bool = True
    """The two Lambda permissions in the node policy are sufficient to call the function URL."""
    url_identifies_instance: bool = True
    """The `userArn` of a function URL request ends with the ID of the calling instance."""
    widgets_receive_forms: bool = True
    """A custom widget's request includes the hidden form fields of the page that it displays."""
