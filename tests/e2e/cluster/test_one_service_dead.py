"""One service between nodes and arbiter is dead throughout, and the holder loses its power."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest

from tools.lab.cluster import network
from tools.lab.environment import Environment, install, real_cluster
from tools.lab.scenes import Scenes
from tools.lab.timeline import Timeline

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(300)]

Kill = Callable[[Environment, str], None]


def dead(service: str, operation: str = "*", code: str = "InternalError") -> Kill:
    def kill(place: Environment, _standby: str) -> None:
        place.aws.faults.set("error", service=service, operation=operation, code=code)

    return kill


def queue(place: Environment, _standby: str) -> None:
    place.aws.functions.async_queue_stalled = True


def metadata(place: Environment, standby: str) -> None:
    network.block_input(place.cluster.node(standby).pid, network.METADATA_TRAFFIC, "DROP")


@pytest.fixture(scope="module")
def place() -> Iterator[Environment]:
    with real_cluster(2, token_ms=1000) as place:
        yield place


@pytest.fixture(scope="module")
def scenes(place: Environment) -> Scenes:
    site = install(place)
    return Scenes(site, Timeline(place.aws, place.world), outage_seconds=0.0)


@pytest.mark.parametrize(
    ("kill", "at_its_address"),
    [
        pytest.param(dead("events"), True, id="EventBridge"),
        pytest.param(queue, True, id="Lambda's asynchronous events"),
        pytest.param(dead("lambda", "InvokeFunctionUrl"), True, id="the function's URL"),
        pytest.param(dead("ec2", "AssociateAddress", "Unavailable"), False, id="AssociateAddress"),
        pytest.param(metadata, True, id="the survivor's metadata service"),
    ],
)
def test_the_service_runs_on_the_survivor(
    place: Environment, scenes: Scenes, kill: Kill, *, at_its_address: bool
) -> None:
    cluster, site = place.cluster, scenes.site
    active, standby = scenes.active()
    kill(place, standby)
    cluster.power_off(active)
    cluster.wait_until(lambda: site.running_on() == [standby], f"{standby} serves", 60)
    if at_its_address:  # a busy machine may move it later than the service may start without it
        cluster.wait_until(lambda: place.world.holder() == standby, "while that is dead", 30)
    since = site.running_since(standby)
    place.aws.faults.clear()
    place.aws.functions.async_queue_stalled = False
    if kill is metadata:
        network.unblock_input(cluster.node(standby).pid, network.METADATA_TRAFFIC, "DROP")
    cluster.wait_until(lambda: place.world.holder() == standby, "the address follows", 60)
    cluster.power_on(active)
    cluster.wait_online()
    assert site.running_since(standby) == since, site.agent_log(standby).read_text()
