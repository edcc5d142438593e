"""What a seed makes of a run before anything happens."""

# ruff: noqa: S311 - a run must be repeatable, nothing is secret

from __future__ import annotations

import dataclasses
import itertools
import random
from dataclasses import dataclass, replace

from tests.simulation.faults.error_rates import MAX_BASE_ERROR_RATES
from tests.simulation.faults.schedules import (
    NEEDS_THIRD_PARTY_RESOURCE,
    OUTAGES,
    PACEMAKER,
    PERSISTENT,
    ROUTES,
    TARGETED,
    WITH_UNVERIFIED_INSTANCES,
    Fault,
    Kinds,
    add_faults,
    schedule_outage,
    schedule_overlapping,
    schedule_serial,
    schedule_targeted,
    schedule_transport_outages,
)
from tests.simulation.model import versions
from tests.simulation.product import ROUTE_KIND, Address, RouteSet
from tools.lab.limits import Limit

FIRST_FAULT_SECONDS = 30.0
LONG, LONGEST_OUTAGE_SECONDS = 0.03, (120.0, 1_800.0)
"""So many runs have one trouble that lasts so long."""

AIMED_RUNS, AIMED_FAULTS = 0.12, (2, 3)
"""So many runs are made of so many aimed faults, and of nothing else."""

LASTING_RUNS, LASTING_SECONDS = 0.25, 120.0
"""So many runs have faults that stay for so long after the last one began."""

STRANGERS = 0.1
"""In so many of them other instances have the cluster's tag."""

LEAST_START_SECONDS = 20.0
PUBLIC_WAYS = 0.25
"""So many of the others have nodes that talk to AWS by the public IPv4 address they were given."""

SECOND_WAY = 0.5
"""So many of the others have the function's URL as well, and each way is dead for some time."""

OVERLAY = 0.2
"""So many runs have overlay addresses."""

CRASHES = 0.25
"""In so many runs Pacemaker crashes as well."""

MIXED_VERSIONS = 0.125
"""In so many runs the stack is of a newer version, or some agents are."""

START_SECONDS = (60.0, 60.0, LEAST_START_SECONDS)
"""The resource's start timeout: the documented one, and that of older installations."""

JUDGED_IN_THE_CALM = ("drifts", "needed_after_a_refusal")

METADATA_LAG_SECONDS = 8.0
"""The metadata service lags behind EC2 by so much at the most."""

LONGEST_ANSWER_MS = int(1000 * Limit.LONGEST_RESPONSE.seconds)

MOST_SKEW_SECONDS, ENVIRONMENTS = 0.5, 4
"""Any two environments' clocks differ by up to a second."""


@dataclass(frozen=True, slots=True)
class Setup:
    """What a seed makes of a run before anything happens.

    `blocks_multiple_active`: `multiple-active=block`, else `stop_unexpected`. `third_party`: the
    second resource is not
    of our resource agent. `adds_address_later`: the second address has no tag yet. `late_joiners`:
    clusters whose last
    node is not there yet. `clock_skews`: by how much the clocks of Lambda's environments are off.
    `overlay`: None where all addresses are Elastic IPs. `group`: the two resources are one group.
    `persistent`: a few faults begin and stay, and EC2 takes a second for a move.
    `newer_component`: which part is of the next version, if any. `unverified`: the node names of
    another
    Corosync cluster, whose instances have the first cluster's tag.
    """

    seed: int
    sizes: tuple[int, ...]
    addresses: int
    token_seconds: float
    stops_without_quorum: bool
    base_error_rates: dict[str, float]
    faults: tuple[Fault, ...]
    serial: bool
    faults_end_at: float
    challenge_timeout_ms: int = 3_000
    blocks_multiple_active: bool = True
    third_party: bool = False
    adds_address_later: bool = False
    late_joiners: tuple[bool, ...] = ()
    clock_skews: tuple[float, ...] = ()
    uses_public_ips: bool = False
    has_function_url: bool = False
    start_seconds: float = 60.0
    metadata_lag_seconds: float = METADATA_LAG_SECONDS
    overlay: Overlay | None = None
    group: bool = False
    persistent: bool = False
    newer_component: str = ""
    unverified: tuple[str, ...] = ()


def make_setup(seed: int) -> Setup:
    """What this seed stands for."""
    setup, dice = _of_one_version(seed), random.Random(f"{seed} versions")
    if dice.random() < MIXED_VERSIONS:
        return replace(setup, newer_component=dice.choice((versions.STACK, versions.AGENTS)))
    return setup


def _of_one_version(seed: int) -> Setup:
    if random.Random(f"{seed} lasts").random() < LASTING_RUNS:
        has_strangers = random.Random(f"{seed} has strangers").random() < STRANGERS
        return make_unverified_setup(seed) if has_strangers else make_persistent_setup(seed)
    setup = _with_elastic_ips(seed)
    # By dice of their own, as below.
    dice = random.Random(f"{seed} overlay")
    if dice.random() < OVERLAY:
        setup = _with_more(with_overlay(setup, dice), dice, ROUTES)
    dice = random.Random(f"{seed} crashes")
    return _with_more(setup, dice, PACEMAKER) if dice.random() < CRASHES else setup


def _with_more(setup: Setup, dice: random.Random, kinds: Kinds) -> Setup:
    end, serial = setup.faults_end_at - 1.0, setup.serial
    return replace(setup, faults=add_faults(dice, setup.faults, kinds, end=end, serial=serial))


def _with_elastic_ips(seed: int) -> Setup:
    rng = random.Random(f"{seed} setup")
    if rng.random() < LONG:
        low, high = LONGEST_OUTAGE_SECONDS
        return outage_setup(seed, rng.choice(OUTAGES), low * (high / low) ** rng.random())
    # By dice of its own, so that all other seeds stay what they were without such runs.
    dice = random.Random(f"{seed} aimed")
    if dice.random() < AIMED_RUNS:
        return aimed_setup(seed, dice.sample(sorted(TARGETED), dice.choice(AIMED_FAULTS)))
    uses_public_ips = dice.random() < PUBLIC_WAYS
    start_seconds = dice.choice(START_SECONDS)
    has_function_url = dice.random() < SECOND_WAY
    serial = rng.random() < 0.25
    clusters = 1 if serial else rng.choice((1, 1, 1, 2, 3))
    sizes = tuple(rng.choice((2, 2, 2, 2, 3, 3, 4, 5)) for _ in range(clusters))
    base_error_rates = {}
    clean = serial and rng.random() < 0.6
    if not clean and rng.random() < 0.7:
        worst = rng.random() ** 2
        base_error_rates = {
            kind: worst * limit * rng.random() for kind, limit in MAX_BASE_ERROR_RATES.items()
        }
    if serial:
        count = rng.randint(4, 8)
        faults = schedule_serial(
            rng,
            clusters,
            max(sizes),
            begin=FIRST_FAULT_SECONDS,
            gap=60.0 if clean else 90.0,
            clean=clean,
            count=count,
        )
        faults_end_at = faults[-1].at + faults[-1].seconds + 30.0
    else:
        length = rng.uniform(60.0, 200.0)
        count = rng.randint(10, 40) * clusters
        faults = schedule_overlapping(
            rng,
            clusters,
            max(sizes),
            begin=FIRST_FAULT_SECONDS,
            end=FIRST_FAULT_SECONDS + length,
            count=count,
        )
        faults_end_at = FIRST_FAULT_SECONDS + length + 1.0
        if has_function_url:
            faults += schedule_transport_outages(
                dice, begin=FIRST_FAULT_SECONDS, end=FIRST_FAULT_SECONDS + length
            )
    addresses = rng.choice((1, 1, 1, 2))
    second = rng.random() if addresses > 1 else 1.0
    token_seconds, stops_without_quorum = rng.choice((1.0, 1.0, 3.0)), rng.random() < 0.5
    rng.randrange(2)  # Unused, but without this draw every known seed would be another run.
    return Setup(
        seed=seed,
        sizes=sizes,
        addresses=addresses,
        token_seconds=token_seconds,
        stops_without_quorum=stops_without_quorum,
        base_error_rates=base_error_rates,
        faults=tuple(faults),
        serial=serial,
        faults_end_at=faults_end_at,
        blocks_multiple_active=rng.random() < 0.75,
        third_party=second < 0.4,
        adds_address_later=0.4 <= second < 0.6,
        late_joiners=tuple(size > 2 and rng.random() < 0.4 for size in sizes),
        clock_skews=_skews(rng) if rng.random() < 0.25 else (),
        challenge_timeout_ms=rng.choice((3_000, 3_000, 3_000, LONGEST_ANSWER_MS)),
        uses_public_ips=uses_public_ips,
        has_function_url=has_function_url,
        start_seconds=start_seconds,
    )


def _skews(rng: random.Random) -> tuple[float, ...]:
    most = MOST_SKEW_SECONDS
    return tuple(rng.uniform(-most, most) for _ in range(ENVIRONMENTS))


def aimed_setup(seed: int, kinds: list[str]) -> Setup:
    """One cluster in good weather, and aimed faults one after the other."""
    rng = random.Random(f"{seed} aimed faults")
    # These come last, and a node alone has no quorum in three or more.
    kinds = sorted(kinds, key=JUDGED_IN_THE_CALM.__contains__)
    nodes = rng.choice((3, 3, 4)) if "left_alone" in kinds else rng.choice((2, 2, 2, 3))
    plain = any(kind in NEEDS_THIRD_PARTY_RESOURCE for kind in kinds)
    faults = schedule_targeted(rng, nodes, kinds, begin=60.0)
    return Setup(
        seed=seed,
        sizes=(nodes,),
        addresses=2 if plain else 1,
        token_seconds=1.0,
        stops_without_quorum="left_alone" not in kinds and rng.random() < 0.5,
        base_error_rates={},
        faults=tuple(faults),
        serial=False,
        faults_end_at=faults[-1].at + faults[-1].seconds + rng.uniform(1.0, 20.0),
        challenge_timeout_ms=rng.choice((3_000, LONGEST_ANSWER_MS)),
        blocks_multiple_active=rng.random() < 0.75,
        third_party=plain,
        late_joiners=(False,),
    )


def outage_setup(seed: int, kind: str, seconds: float) -> Setup:
    """One cluster, and one long trouble in which the holder dies."""
    rng = random.Random(f"{seed} outage")
    nodes = rng.choice((2, 2, 3))
    faults = schedule_outage(rng, nodes, kind, begin=60.0, seconds=seconds)
    return Setup(
        seed=seed,
        sizes=(nodes,),
        addresses=1,
        token_seconds=1.0,
        stops_without_quorum=rng.random() < 0.5,
        base_error_rates={},
        faults=tuple(faults),
        serial=False,
        faults_end_at=60.0 + seconds + 0.1,
        late_joiners=(False,),
    )


def make_persistent_setup(seed: int) -> Setup:
    """One cluster in good weather, and two or three faults that stay."""
    rng = random.Random(f"{seed} lasting")
    nodes, group = rng.choice((2, 2, 3)), rng.random() < 0.4
    kinds = rng.sample(PERSISTENT, rng.choice((2, 2, 3)))
    gaps = [rng.choice((0.5, 3.0, 8.0, 20.0, 40.0)) for _ in kinds[1:]]
    times = list(itertools.accumulate(gaps, initial=60.0))
    end = times[-1] + LASTING_SECONDS
    dice = random.Random(f"{seed} obstacle")
    if dice.random() < 0.5:  # first an obstacle, then a reason to move
        kinds[0] = dice.choice(("partition", "partition", "interface_refused"))
        kinds[1] = dice.choice(
            ("failover_request", "failover_request", "standby", "holder_dies", "stop_stack")
        )
        if dice.random() < 0.15:
            kinds[0] = "aws_unreachable"
    return Setup(
        seed=seed,
        sizes=(nodes,),
        addresses=2 if group else 1,
        token_seconds=1.0,
        stops_without_quorum=rng.random() < 0.5,
        base_error_rates={},
        faults=tuple(
            Fault(kind, at, end - at, 0, rng.randrange(nodes), rng.random())
            for kind, at in zip(kinds, times, strict=True)
        ),
        serial=False,
        faults_end_at=end + 1.0,
        has_function_url=rng.random() < SECOND_WAY,
        group=group,
        persistent=True,
    )


def make_unverified_setup(seed: int) -> Setup:
    """One cluster with a lasting fault or none, and instances with its tag that never join it."""
    rng, setup = random.Random(f"{seed} strangers"), make_persistent_setup(seed)
    nodes, end = setup.sizes[0], setup.faults_end_at - 1.0
    new_name, namesake, copy = [nodes], [rng.randrange(nodes)], list(range(nodes))
    unverified = rng.choice((new_name, namesake, copy))
    events = [("unverified_instance", node) for node in unverified]
    if rng.random() < 0.75:
        events.append((rng.choice(WITH_UNVERIFIED_INSTANCES), rng.randrange(nodes)))
    faults = []
    for kind, node in events:
        at = rng.uniform(60.0, 100.0) + (0.0 if kind == "unverified_instance" else 20.0)
        faults.append(Fault(kind, at, end - at, 0, node, rng.random()))
    return replace(
        setup,
        faults=tuple(sorted(faults, key=lambda fault: fault.at)),
        unverified=tuple(f"n{node + 1}" for node in unverified),
    )


# Which clusters of a run have overlay addresses, and in which route tables.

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
