"""What doctor, plan and the reconciler promise is what Pacemaker would do, on a real cluster.

Each trial takes the standby's chance away by Pacemaker's own means, sees that all say so within
seconds, and that they are well again once it is given back.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest

from tools.lab.cluster.protocol import ClusterError
from tools.lab.cluster.real import RealCluster
from tools.lab.deployment import CLUSTER_ID, START_TIMEOUT_SECONDS
from tools.lab.environment import ALERT_AGENT, Environment, install_agents, real_cluster

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(240)]

SECONDS = 30.0
"""A node looks at its cluster each 10 s while nothing wakes it."""


@pytest.fixture(scope="module")
def place() -> Iterator[Environment]:
    with real_cluster() as place:
        install_agents(place)
        pcs = place.cluster.pcs
        pcs("n1", "alert", "create", "id=eip-agent", f"path={ALERT_AGENT}")
        start = ("op", "start", f"timeout={START_TIMEOUT_SECONDS}s")
        pcs(
            "n1",
            *("resource", "create", "eip", "ocf:eip-arbiter:eip", *start),
            *("meta", "multiple-active=block"),
        )
        place.cluster.wait_started("eip", "n1")
        pcs("n1", "resource", "create", "app", "ocf:heartbeat:Dummy")
        # crm_mon shows a fail count only where the resource has been started, as in a real failure.
        place.cluster.wait_started("app", "n2")
        pcs("n1", "resource", "group", "add", "web", "eip", "app")
        place.cluster.wait_until(
            lambda: place.cluster.started_on("app") == place.cluster.started_on("eip") != (),
            "the group runs on one node",
        )
        yield place


def asked(place: Environment, verb: str, **request: str) -> dict[str, Any]:
    answer: dict[str, Any] = place.aws.invoke(
        "Api", {"action": verb, "cluster": CLUSTER_ID, **request}
    ).result
    return answer


def not_ready(place: Environment) -> int:
    return int(place.aws.invoke("Reconciler", {}).result["not_ready"])


def nodes(place: Environment) -> tuple[str, str]:
    """The holder and the standby, once all is well."""
    place.cluster.wait_online()
    place.cluster.wait_until(lambda: asked(place, "doctor")["outcome"] == "ok", "ok", 60)
    holder = place.world.holder()
    assert holder is not None
    return holder, "n2" if holder == "n1" else "n1"


def fail_app(cluster: RealCluster, node: str) -> None:
    """What Pacemaker keeps of a start that failed there."""
    # Through the attribute manager alone: a clean-up removes only what that one knows.
    cluster.run(node, ["attrd_updater", "--name", "fail-count-app#start_0", "--update", "INFINITY"])


def pcs(words: str) -> Any:
    return lambda cluster, node: cluster.pcs(node, *words.format(node=node).split())


TRIALS = {
    "ban": (
        pcs("resource ban eip {node}"),
        pcs("resource clear eip"),
        "constraint cli-ban-eip-on-",
    ),
    "a failed member of the group": (
        fail_app,
        pcs("resource cleanup app"),
        "app has failed",
    ),
    "maintenance of the resource": (
        pcs("resource meta eip maintenance=true"),
        pcs("resource meta eip maintenance="),
        "eip is not managed",
    ),
}


@pytest.mark.parametrize("trial", TRIALS)
def test_what_pacemaker_would_not_do_is_told_within_seconds_and_no_longer(
    place: Environment, trial: str
) -> None:
    take, give, why = TRIALS[trial]
    holder, standby = nodes(place)
    assert not_ready(place) == 0
    assert asked(place, "plan", node=holder)["addresses"][0]["to"] == standby
    take(place.cluster, standby)
    place.cluster.wait_until(
        lambda: why in asked(place, "doctor")["message"], f"doctor tells of {trial}", SECONDS
    )
    assert asked(place, "doctor")["outcome"] == "problems"
    assert not_ready(place) == 1
    (planned,) = asked(place, "plan", node=holder)["addresses"]
    assert any(why in reason for reason in planned["reasons"]), planned
    if trial != "a failed member of the group":
        assert planned["pacemaker"][standby] == ""
        assert "no node would serve" in planned["message"]
    give(place.cluster, standby)
    with suppress(ClusterError):  # the next line says what the doctor still finds
        place.cluster.wait_until(lambda: asked(place, "doctor")["outcome"] == "ok", trial, SECONDS)
    assert (found := asked(place, "doctor"))["outcome"] == "ok", found["message"]
    assert not_ready(place) == 0
    assert place.world.holder() == holder
