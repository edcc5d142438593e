"""Which clusters of a run have overlay addresses, and in which route tables."""

from __future__ import annotations

import dataclasses
import random
from dataclasses import dataclass
from typing import TYPE_CHECKING

from tests.simulation.product import ROUTE_KIND, Address, RouteSet

if TYPE_CHECKING:
    from tests.simulation.setup import Setup

MOST_TABLES = 4


@dataclass(frozen=True, slots=True)
class Overlay:
    """The overlay addresses of every cluster.

    `numbers`: which of a cluster's resources have one, from 0. `in_one_vpc`: the clusters share
    their tables, and each has addresses of its own; else each has tables of its own, as in another
    VPC, and they have the same addresses.
    """

    numbers: tuple[int, ...]
    tables: int
    in_one_vpc: bool

    def address(
        self, cluster: int, number: int, resource: str, *, require_address: bool
    ) -> Address:
        """The address of a resource, with its tables in its id."""
        vpc = self.vpc(cluster)
        names = (f"rtb-{16 * vpc + table:017x}" for table in range(self.tables))
        ip = f"10.99.{cluster if self.in_one_vpc else 0}.{10 + number}"
        place = RouteSet(tuple(names), f"{ip}/32", f"c{cluster + 1}")
        return Address(
            resource, str(place), ip, None, require_address=require_address, kind=ROUTE_KIND
        )

    def vpc(self, cluster: int) -> int:
        """The number of the VPC where a cluster is."""
        return 0 if self.in_one_vpc else cluster


def with_overlay(setup: Setup, dice: random.Random) -> Setup:
    """The same run with overlay addresses, instead of or beside its Elastic IPs."""
    numbers: tuple[int, ...] = (0,)
    if setup.addresses > 1:
        numbers = dice.choice(((0,), (1,), (0, 1)))
    elif dice.random() < 0.5:
        setup, numbers = dataclasses.replace(setup, addresses=2), (dice.randrange(2),)
    overlay = Overlay(
        numbers,
        tables=dice.randint(1, MOST_TABLES),
        in_one_vpc=dice.random() < 0.5,
    )
    dice.random()  # Unused, but without this draw every known seed would be another run.
    return dataclasses.replace(setup, overlay=overlay)
