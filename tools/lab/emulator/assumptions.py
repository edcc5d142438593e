"""The names of what is put right here, where a simulation was kinder than AWS or plainly other.

`docs/internals/aws-assumptions.md` has a row for each name: how AWS's behaviour is known, and what
happens if it is otherwise.
"""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING, TypeVar

if TYPE_CHECKING:
    from collections.abc import Callable

CORRECTIONS: dict[str, str] = {}
"""By name, where it is made."""

T = TypeVar("T")


def corrects(*names: str) -> Callable[[T], T]:
    """Marks what makes a correction, or several.

    Raises:
        ValueError: another place has that name already.
    """

    def mark(made: T) -> T:
        place = f"{made.__module__}.{made.__qualname__}"  # type: ignore[attr-defined]
        for name in names:
            if CORRECTIONS.setdefault(name, place) != place:
                raise ValueError(f"{name} is the name of {CORRECTIONS[name]}")
        return made

    return mark


@dataclasses.dataclass(frozen=True, slots=True)
class Latencies:
    """How long AWS takes, in seconds, where somebody has published it (`docs/how-it-works.md`)."""

    associate_seconds: tuple[float, ...] = (1.0,)
    """`AssociateAddress`: the calls take them in turn."""
    delivery_seconds: float = 0.08
    """From `PutEvents` to a target."""


PUBLISHED = Latencies()
VARIABLE = Latencies(associate_seconds=(1, 10, 0, 5, 1, 2, 1, 0, 1, 0, 1, 2, 1, 0, 1, 0, 1))
"""All 17 public figures, whose median is the default."""
INSTANT = Latencies((0.0,), 0.0)


@dataclasses.dataclass(slots=True)
class Assumptions:
    """What AWS's documentation leaves open or says in two ways. Tests run each of them both ways.

    Set them on `AwsEmulator.assumptions`, at any time; `docs/internals/aws-assumptions.md` has a row for each.
    """

    launch_template_tags_interfaces: bool = False
    """CloudFormation hands a launch template's tags on to the interface of an instance."""
    by_instance_checks_interface: bool = False
    """`AssociateAddress` by instance id needs the permission for the interface too."""
    by_interface_checks_instance: bool = False
    """`AssociateAddress` by interface id needs the permission for its instance too."""
    dry_runs_are_slow: bool = False
    """A dry run of `AssociateAddress` takes as long as the call."""
    dry_runs_validate_target: bool = False
    """A dry run of EC2 notices that its interface or instance does not exist."""
    unknown_instances_are_omitted: bool = False
    """`DescribeInstances` answers an unknown id with an empty list, not with an error."""
    terminated_instances_keep_addresses: bool = False
    """A terminated instance is still described with its interface and its Elastic IP."""
    disassociate_is_idempotent: bool = False
    """`DisassociateAddress` of an association that is gone succeeds, as its page says."""
    route_changes_are_delayed: bool = False
    """Packets follow a changed route only `alternative_responses.ROUTE_SECONDS` after the call."""
    credentials_identify_instance: bool = True
    """IAM has `ec2:SourceInstanceARN` for a node's calls. Without it, no node may report."""
    url_authorizes_nodes: bool = True
    """The two permissions of the nodes' policy are enough to call the function's URL."""
    url_identifies_instance: bool = True
    """The `userArn` of a request to the URL ends in the id of the instance that signed it."""
    widgets_receive_forms: bool = True
    """A dashboard's request has the hidden fields of the page that the widget shows."""
