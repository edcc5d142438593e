"""Fixtures that deploy the real template on the AWS emulator and give each test its own cluster.

The template is deployed once for each module. A process can run only one emulator at a time, so the
emulator must not outlive its module.
"""

from __future__ import annotations

import itertools
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from botocore.config import Config
from eip_arbiter.app import build_arbiter
from eip_arbiter.aws.clients import EC2_CONFIG, EVENTS_CONFIG
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.aws.routes import Ec2ClientFactory
from eip_arbiter.config import read_settings
from eip_arbiter.dashboard.pages import Dashboard
from eip_arbiter.decision.policy import HOUR_MS
from eip_arbiter.health.checker import HealthChecker
from eip_arbiter.reconciler.dry_runs import get_day

from tests import ROOT
from tests.support.cleanup import remove_new_resources
from tests.support.cluster_driver import Cluster
from tests.support.fake_notifier import RecordingNotifier
from tests.support.invocations import Invocations
from tests.support.local_arbiter import LocalArbiter, client
from tests.support.local_reconciler import LocalReconciler
from tools.lab.emulator.assumptions import INSTANT
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.world import World

if TYPE_CHECKING:
    from mypy_boto3_ec2 import EC2Client

_numbers = itertools.count(1)
NewCluster = Callable[..., Cluster]
needs_dynamodb = pytest.mark.parametrize("each_store", ["dynamodb"], indirect=True)
"""Runs a test only on DynamoDB, although its module uses the fixture `each_store`.

Use this marker if the test accesses the table directly, or invokes a Lambda function.
"""


@pytest.fixture(scope="module")
def module_aws(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AwsEmulator]:
    """Start the AWS emulator, and deploy the template."""
    work_dir = tmp_path_factory.mktemp("aws")
    with AwsEmulator(
        ROOT / "template.yaml",
        work_dir=work_dir,
        latencies=INSTANT,
        minute_seconds=0,  # The reconciler runs only when a test invokes it.
    ) as aws:
        yield aws


@pytest.fixture(scope="module")
def invocations(module_aws: AwsEmulator) -> Invocations:
    return Invocations(module_aws)


@pytest.fixture
def aws(module_aws: AwsEmulator) -> Iterator[AwsEmulator]:
    """Provide the AWS emulator, and clear the injected faults after the test."""
    yield module_aws
    module_aws.faults.clear()


@pytest.fixture(scope="module")
def module_arbiter(module_aws: AwsEmulator) -> LocalArbiter:
    return LocalArbiter(module_aws)


@pytest.fixture
def local(module_arbiter: LocalArbiter) -> Iterator[LocalArbiter]:
    """Provide the arbiter in this process, and restore it after the test."""
    arbiter = module_arbiter.arbiter
    module_arbiter.clear_records()
    yield module_arbiter
    module_arbiter.arbiter = arbiter


@pytest.fixture(params=["memory", pytest.param("dynamodb", marks=pytest.mark.nightly)])
def each_store(
    request: pytest.FixtureRequest, aws: AwsEmulator, local: LocalArbiter
) -> Iterator[None]:
    """Run a test of the arbiter's logic on the in-memory store, and nightly also on DynamoDB.

    Calls to the emulated DynamoDB take most of the time of such a test. The test must not invoke a
    Lambda function, or use the table directly.
    """
    if request.param == "dynamodb":
        yield
        return
    since = aws.journal.now()
    with local.use_memory_store():
        yield
    callers = {call.principal for call in aws.journal.calls(since=since, service="dynamodb")}
    # EC2's events invoke the Arbitration function in the background, even after a test has ended.
    assert callers <= {"Arbitration"}, "the test needs DynamoDB"


def choose_cluster_id(local: LocalArbiter) -> str:
    """Return an unused cluster ID whose daily dry runs are not due for the next three hours.

    Otherwise, a test that counts calls or writes would fail at a certain time of day. The local
    arbiter has its own clock, and the Lambda functions use the real one.
    """
    starts_ms = (local.now_ms, int(time.time() * 1000))
    return next(
        cluster_id
        for cluster_id in (f"web-{number}" for number in _numbers)
        if all(get_day(cluster_id, ms) == get_day(cluster_id, ms + 3 * HOUR_MS) for ms in starts_ms)
    )


@pytest.fixture
def new_cluster(
    aws: AwsEmulator, invocations: Invocations, local: LocalArbiter, tmp_path: Path
) -> Iterator[NewCluster]:
    """Return a factory for clusters of `nodes` nodes. Other arguments are passed to `World`."""
    worlds: list[World] = []

    def make(nodes: int = 2, **more: object) -> Cluster:
        cluster_id = choose_cluster_id(local)
        names = [f"n{number}" for number in range(1, nodes + 1)]
        folder = tmp_path / cluster_id
        world = World(aws, folder, cluster_id=cluster_id, node_names=names, **more)  # type: ignore[arg-type]
        worlds.append(world)
        return Cluster(aws, world, invocations, local)

    with remove_new_resources(aws):
        yield make
    for world in worlds:
        world.stop_tracking()


@pytest.fixture
def cluster(new_cluster: NewCluster) -> Cluster:
    return new_cluster()


@pytest.fixture(scope="module")
def shared_cluster(
    module_aws: AwsEmulator,
    invocations: Invocations,
    module_arbiter: LocalArbiter,
    tmp_path_factory: pytest.TempPathFactory,
) -> Cluster:
    """Return a healthy cluster that the tests of a module share and must not change."""
    directory = tmp_path_factory.mktemp("metadata")
    cluster = Cluster(
        module_aws, World(module_aws, directory, cluster_id="shared"), invocations, module_arbiter
    )
    cluster.settle_on_n1()
    return cluster


@pytest.fixture
def dashboard(aws: AwsEmulator, local: LocalArbiter) -> Dashboard:
    """Build the dashboard in this process."""
    environment = aws.functions.get("ReadOnlyApi").spec.environment
    return Dashboard(
        reader=DynamoDbFleetStore(local.dynamodb, environment["TABLE_NAME"]),
        checker=HealthChecker(local.arbiter.policy, lambda: local.now_ms),
        telemetry=local.telemetry,
    )


@pytest.fixture
def local_reconciler(cluster: Cluster, local: LocalArbiter) -> LocalReconciler:
    """Build a reconciler in this process for a healthy cluster."""
    local.settle_on_n1(cluster)
    return LocalReconciler(local, cluster)


def enable_overlay_ips(
    aws: AwsEmulator,
    local: LocalArbiter,
    for_routes: Ec2ClientFactory | None = None,
    **environment: str,
) -> None:
    """Replace the local arbiter with that of a stack that has overlay IPs enabled.

    `for_routes` creates the EC2 clients for route calls. `environment` is added to the function's
    environment variables.
    """
    deployed = aws.functions.get("Arbitration").spec.environment
    ec2 = local.ec2 = client(aws, "ec2", EC2_CONFIG)

    def make(config: Config) -> EC2Client:
        route_client: EC2Client = ec2 if config is EC2_CONFIG else client(aws, "ec2", config)
        return route_client

    arbiter = build_arbiter(
        read_settings({**deployed, "ROUTES": "true", **environment}),
        dynamodb=local.dynamodb,
        ec2=ec2,
        events=client(aws, "events", EVENTS_CONFIG),
        telemetry=local.telemetry,
        for_routes=for_routes or make,
    )
    local.arbiter = replace(arbiter, notifier=RecordingNotifier(), clock=lambda: local.now_ms)


@pytest.fixture
def routing(aws: AwsEmulator, local: LocalArbiter) -> LocalArbiter:
    """Provide the arbiter in this process with overlay IPs enabled."""
    enable_overlay_ips(aws, local)
    return local
