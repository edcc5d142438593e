"""Derives the setup of a run from its seed: the clusters, their settings and the faults.

The seeds in regression tests depend on the order of the random draws and on the strings that seed
each generator. Give a new feature its own generator, so that the other seeds keep their setups.
"""

# ruff: noqa: S311 - runs must be reproducible, and no random value is a secret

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
    schedule_merge,
    schedule_outage,
    schedule_overlapping,
    schedule_serial,
    schedule_targeted,
    schedule_transport_outages,
)
from tests.simulation.product import ROUTE_KIND, Address, RouteSet
from tools.lab.limits import Limit

FIRST_FAULT_SECONDS = 30.0
MIN_OVERLAPPING_FAULTS = 10
OUTAGE_SHARE, OUTAGE_SECONDS = 0.03, (120.0, 1_800.0)
"""The share of runs that consist of one long outage, and the range of its duration."""

TARGETED_SHARE, TARGETED_FAULT_COUNTS = 0.12, (2, 3)
"""The share of runs that have only targeted faults, and the possible numbers of those faults."""

PERSISTENT_SHARE, PERSISTENT_SECONDS = 0.25, 120.0
"""The share of runs with persistent faults, and how long they last after the last one starts."""

MERGE_SHARE = 0.08
"""The share of runs in which partitions merge while AWS is unavailable."""

UNVERIFIED_SHARE = 0.1
"""The share of runs with persistent faults in which unverified instances have the cluster's tag."""

MIN_START_SECONDS = 20.0
PUBLIC_IP_SHARE = 0.25
"""The share of ordinary runs in which nodes reach AWS via their auto-assigned public IPs."""

FUNCTION_URL_SHARE = 0.5
"""The share of runs with a function URL. Overlapping faults then include transport outages."""

OVERLAY_SHARE = 0.2
"""The share of runs with overlay IPs."""

PACEMAKER_CRASH_SHARE = 0.25
"""The share of runs in which Pacemaker also crashes."""


START_SECONDS = (60.0, 60.0, MIN_START_SECONDS)
"""The resource's start timeout: the documented one, and the shortest supported one."""

CHECKED_DURING_RECOVERY = ("drifts", "needed_after_a_refusal")

METADATA_LAG_SECONDS = 8.0
"""The longest time that the metadata service takes to show a change in EC2."""

MAX_CHALLENGE_TIMEOUT_MS = int(1000 * Limit.LONGEST_RESPONSE.seconds)

MAX_SKEW_SECONDS, ENVIRONMENTS = 0.5, 4
"""The clocks of any two Lambda execution environments differ by up to one second."""


@dataclass(frozen=True, slots=True)
class Setup:
    """All inputs of one run.

    Attributes:
        sizes: The number of nodes in each cluster.
        addresses: The number of floating IPs in each cluster.
        token_seconds: Corosync's token timeout.
        base_error_rates: The probability of each kind of background error.
        serial: True if the faults occur one at a time.
        blocks_multiple_active: True for `multiple-active=block`, False for `stop_unexpected`.
        third_party: True if the second resource uses a resource agent other than `eip`.
        adds_address_later: True if the second floating IP starts without a tag.
        late_joiners: For each cluster, True if its last node is not a member at the start.
        clock_skews: The clock error of each Lambda execution environment, in seconds.
        start_seconds: The start timeout of the resources.
        overlay: The overlay IPs, or None if all floating IPs are Elastic IPs.
        group: True if the two resources form a Pacemaker group.
        persistent: True if a few faults start and persist. A move in EC2 then takes about a second.
        unverified: The node names of a separate Corosync cluster whose instances have the first
            cluster's tag.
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
    unverified: tuple[str, ...] = ()


def make_setup(seed: int) -> Setup:
    """Return the setup for a seed."""
    if random.Random(f"{seed} merges").random() < MERGE_SHARE:
        return make_merge_setup(seed)
    if random.Random(f"{seed} lasts").random() < PERSISTENT_SHARE:
        has_unverified = random.Random(f"{seed} has strangers").random() < UNVERIFIED_SHARE
        return make_unverified_setup(seed) if has_unverified else make_persistent_setup(seed)
    setup = _make_elastic_ip_setup(seed)
    feature_rng = random.Random(f"{seed} overlay")
    if feature_rng.random() < OVERLAY_SHARE:
        setup = _with_extra_faults(with_overlay(setup, feature_rng), feature_rng, ROUTES)
    feature_rng = random.Random(f"{seed} crashes")
    return (
        _with_extra_faults(setup, feature_rng, PACEMAKER)
        if feature_rng.random() < PACEMAKER_CRASH_SHARE
        else setup
    )


def _with_extra_faults(setup: Setup, feature_rng: random.Random, kinds: Kinds) -> Setup:
    end, serial = setup.faults_end_at - 1.0, setup.serial
    return replace(
        setup, faults=add_faults(feature_rng, setup.faults, kinds, end=end, serial=serial)
    )


def _make_elastic_ip_setup(seed: int) -> Setup:
    rng = random.Random(f"{seed} setup")
    if rng.random() < OUTAGE_SHARE:
        low, high = OUTAGE_SECONDS
        return make_outage_setup(seed, rng.choice(OUTAGES), low * (high / low) ** rng.random())
    feature_rng = random.Random(f"{seed} aimed")
    if feature_rng.random() < TARGETED_SHARE:
        return make_targeted_setup(
            seed, feature_rng.sample(sorted(TARGETED), feature_rng.choice(TARGETED_FAULT_COUNTS))
        )
    uses_public_ips = feature_rng.random() < PUBLIC_IP_SHARE
    start_seconds = feature_rng.choice(START_SECONDS)
    has_function_url = feature_rng.random() < FUNCTION_URL_SHARE
    serial = rng.random() < 0.25
    clusters = 1 if serial else rng.choice((1, 1, 1, 2, 3))
    sizes = tuple(rng.choice((2, 2, 2, 2, 3, 3, 4, 5)) for _ in range(clusters))
    base_error_rates = {}
    clean = serial and rng.random() < 0.6
    if not clean and rng.random() < 0.7:
        severity = rng.random() ** 2
        base_error_rates = {
            kind: severity * limit * rng.random() for kind, limit in MAX_BASE_ERROR_RATES.items()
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
        count = rng.randint(MIN_OVERLAPPING_FAULTS, 40) * clusters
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
                feature_rng, begin=FIRST_FAULT_SECONDS, end=FIRST_FAULT_SECONDS + length
            )
    addresses = rng.choice((1, 1, 1, 2))
    second_address_draw = rng.random() if addresses > 1 else 1.0
    token_seconds, stops_without_quorum = rng.choice((1.0, 1.0, 3.0)), rng.random() < 0.5
    rng.randrange(2)  # The value is unused, but removing the draw would change existing seeds.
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
        third_party=second_address_draw < 0.4,
        adds_address_later=0.4 <= second_address_draw < 0.6,
        late_joiners=tuple(size > 2 and rng.random() < 0.4 for size in sizes),
        clock_skews=_draw_clock_skews(rng) if rng.random() < 0.25 else (),
        challenge_timeout_ms=rng.choice((3_000, 3_000, 3_000, MAX_CHALLENGE_TIMEOUT_MS)),
        uses_public_ips=uses_public_ips,
        has_function_url=has_function_url,
        start_seconds=start_seconds,
    )


def _draw_clock_skews(rng: random.Random) -> tuple[float, ...]:
    limit = MAX_SKEW_SECONDS
    return tuple(rng.uniform(-limit, limit) for _ in range(ENVIRONMENTS))


def make_targeted_setup(seed: int, kinds: list[str]) -> Setup:
    """Return a setup with one cluster, a sequence of targeted faults and no background errors."""
    rng = random.Random(f"{seed} aimed faults")
    # Faults that are checked during recovery come last. An isolated node loses quorum only in a
    # cluster of three or more nodes.
    kinds = sorted(kinds, key=CHECKED_DURING_RECOVERY.__contains__)
    nodes = rng.choice((3, 3, 4)) if "left_alone" in kinds else rng.choice((2, 2, 2, 3))
    needs_third_party = any(kind in NEEDS_THIRD_PARTY_RESOURCE for kind in kinds)
    faults = schedule_targeted(rng, nodes, kinds, begin=60.0)
    return Setup(
        seed=seed,
        sizes=(nodes,),
        addresses=2 if needs_third_party else 1,
        token_seconds=1.0,
        stops_without_quorum="left_alone" not in kinds and rng.random() < 0.5,
        base_error_rates={},
        faults=tuple(faults),
        serial=False,
        faults_end_at=faults[-1].at + faults[-1].seconds + rng.uniform(1.0, 20.0),
        challenge_timeout_ms=rng.choice((3_000, MAX_CHALLENGE_TIMEOUT_MS)),
        blocks_multiple_active=rng.random() < 0.75,
        third_party=needs_third_party,
        late_joiners=(False,),
    )


def make_outage_setup(seed: int, kind: str, seconds: float) -> Setup:
    """Return a setup with one cluster and one long outage, during which the active node fails."""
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


def make_merge_setup(seed: int) -> Setup:
    """Return a setup with one group, and a partition that ends while AWS is unavailable."""
    rng = random.Random(f"{seed} merge")
    nodes = rng.choice((2, 2, 3))
    faults = schedule_merge(rng, nodes, begin=60.0)
    return Setup(
        seed=seed,
        sizes=(nodes,),
        addresses=2,
        token_seconds=rng.choice((1.0, 3.0)),
        stops_without_quorum=False,
        base_error_rates={},
        faults=tuple(faults),
        serial=False,
        faults_end_at=max(fault.at + fault.seconds for fault in faults) + 1.0,
        third_party=rng.random() < 0.7,
        has_function_url=rng.random() < FUNCTION_URL_SHARE,
        start_seconds=rng.choice(START_SECONDS),
        overlay=Overlay((0,), tables=1, in_one_vpc=False) if rng.random() < 0.4 else None,
        group=True,
    )


def make_persistent_setup(seed: int) -> Setup:
    """Return a setup with one cluster, two or three persistent faults and no background errors."""
    rng = random.Random(f"{seed} lasting")
    nodes, group = rng.choice((2, 2, 3)), rng.random() < 0.4
    kinds = rng.sample(PERSISTENT, rng.choice((2, 2, 3)))
    gaps = [rng.choice((0.5, 3.0, 8.0, 20.0, 40.0)) for _ in kinds[1:]]
    times = list(itertools.accumulate(gaps, initial=60.0))
    end = times[-1] + PERSISTENT_SECONDS
    feature_rng = random.Random(f"{seed} obstacle")
    if feature_rng.random() < 0.5:  # The first fault obstructs a move, and the second requires one.
        kinds[0] = feature_rng.choice(("partition", "partition", "interface_refused"))
        kinds[1] = feature_rng.choice(
            ("failover_request", "failover_request", "standby", "holder_dies", "stop_stack")
        )
        if feature_rng.random() < 0.15:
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
        has_function_url=rng.random() < FUNCTION_URL_SHARE,
        group=group,
        persistent=True,
    )


def make_unverified_setup(seed: int) -> Setup:
    """Return a setup with tagged instances that never join, and at most one persistent fault."""
    rng, setup = random.Random(f"{seed} strangers"), make_persistent_setup(seed)
    nodes, end = setup.sizes[0], setup.faults_end_at - 1.0
    new_name, duplicate_name, cloned_cluster = [nodes], [rng.randrange(nodes)], list(range(nodes))
    unverified = rng.choice((new_name, duplicate_name, cloned_cluster))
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


MAX_ROUTE_TABLES = 4


@dataclass(frozen=True, slots=True)
class Overlay:
    """The overlay IPs of a run, which are laid out in the same way in every cluster.

    Attributes:
        numbers: The indexes of the resources that have an overlay IP.
        tables: The number of route tables in each VPC.
        in_one_vpc: If True, the clusters share route tables and use different IPs. If False, each
            cluster has its own VPC and route tables, and all use the same IPs.
    """

    numbers: tuple[int, ...]
    tables: int
    in_one_vpc: bool

    def address(
        self, cluster: int, number: int, resource: str, *, require_address: bool
    ) -> Address:
        """Return a resource's overlay IP, whose ID lists its route tables."""
        vpc = self.vpc(cluster)
        names = (f"rtb-{16 * vpc + table:017x}" for table in range(self.tables))
        ip = f"10.99.{cluster if self.in_one_vpc else 0}.{10 + number}"
        route_set = RouteSet(tuple(names), f"{ip}/32", f"c{cluster + 1}")
        return Address(
            resource, str(route_set), ip, None, require_address=require_address, kind=ROUTE_KIND
        )

    def vpc(self, cluster: int) -> int:
        """Return the number of a cluster's VPC."""
        return 0 if self.in_one_vpc else cluster


def with_overlay(setup: Setup, feature_rng: random.Random) -> Setup:
    """Return the setup with overlay IPs, instead of or in addition to its Elastic IPs."""
    numbers: tuple[int, ...] = (0,)
    if setup.addresses > 1:
        numbers = feature_rng.choice(((0,), (1,), (0, 1)))
    elif feature_rng.random() < 0.5:
        setup, numbers = dataclasses.replace(setup, addresses=2), (feature_rng.randrange(2),)
    overlay = Overlay(
        numbers,
        tables=feature_rng.randint(1, MAX_ROUTE_TABLES),
        in_one_vpc=feature_rng.random() < 0.5,
    )
    feature_rng.random()  # The value is unused, but removing the draw would change existing seeds.
    return dataclasses.replace(setup, overlay=overlay)
