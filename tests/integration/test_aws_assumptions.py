"""What AWS's documentation leaves open, both ways: the product does what docs/fidelity.md says.

The guesses about the tags of interfaces have their tests in `arbitrate/test_by_instance.py`.
"""

from __future__ import annotations

import json
import re
import time
import urllib.request
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from html import unescape
from urllib.parse import urlencode

import pytest
from botocore.exceptions import ClientError
from eip_agent.doctor.region import try_second_way
from eip_arbiter.aws.ec2 import Ec2, ElasticIpProvider
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.decision.models import Phase
from eip_arbiter.ports import Ec2Error
from eip_contract.report import ReportRejected
from integration.arbitration.test_function_url import Keys, settings
from integration.conftest import NewCluster, moving_routes
from support.cluster_driver import Cluster
from support.invocations import Invocations
from support.local_arbiter import Local
from support.local_reconciler import Watched

from lab.embedded import other_readings
from lab.embedded.cloud import EmbeddedAws
from lab.embedded.fidelity import Guesses
from lab.serve import WidgetServer

pytestmark = pytest.mark.long

PATIENT_MS = 60_000
"""No agent repeats a report here, and a cold start on a busy machine must not look like silence."""


@dataclass(frozen=True)
class Stage:
    """A cluster in which n1 serves, and whether the guess is so from now on."""

    cluster: Cluster
    local: Local
    new_cluster: NewCluster
    is_so: bool


@pytest.fixture
def guesses(aws: EmbeddedAws) -> Iterator[Guesses]:
    yield aws.guesses
    for name in Guesses.__slots__:
        setattr(aws.guesses, name, getattr(Guesses(), name))


def fails_over(cluster: Cluster) -> None:
    """By the bus and the shipped functions: `doctor` finds all well, and n2 gets the address."""
    cluster.say(cluster.runs("n1", next_report_within_ms=PATIENT_MS))
    cluster.say(cluster.stands_by("n2", next_report_within_ms=PATIENT_MS))
    answer = cluster.operate("doctor")
    assert answer["outcome"] == "ok", answer
    cluster.say(cluster.report("n1", cause="release", for_ms=0, public_ips=()))
    assert cluster.say(cluster.keeps_claiming("n2", lost=())).error is None
    assert cluster.world.holder() == cluster.holder == "n2"


def second_way(cluster: Cluster) -> str:
    """What the agent's `doctor` says of the URL; "" if it works."""
    report = cluster.stands_by("n2").to_detail()
    found = try_second_way(settings(cluster), Keys(cluster, "n2"), {"report": report})
    assert found.level in ("ok", "warning")
    return found.found if found.level == "warning" else ""


def terminate_unheard(cluster: Cluster, node: str) -> None:
    lost = cluster.aws.events.tamper(drop=1.0)
    cluster.aws.set_instance_state(cluster.instance(node), "terminated")
    lost.clear()


def a_standby_is_gone_without_an_event(stage: Stage) -> None:
    """Whether or not the dry run notices it, the check moves nothing and ends well."""
    cluster = stage.cluster
    gone, watched = cluster.world.nodes["n2"], Watched(stage.local, cluster)
    terminate_unheard(cluster, "n2")
    address = cluster.address.allocation_id
    code = ElasticIpProvider(stage.local.ec2).dry_run(address, gone.interface_id, gone.private_ip)
    assert code == ("InvalidNetworkInterfaceID.NotFound" if stage.is_so else None)
    stage.local.hear(cluster.runs("n1"), after_seconds=60)
    assert watched.look(1)["not_ready"] == 1
    assert watched.gauges[-1] == {"Down": 0, "AtRisk": 1, "Unchecked": 0}
    assert cluster.world.holder() == "n1"


def an_unknown_instance_reports(stage: Stage) -> None:
    report = replace(stage.cluster.stands_by("n2"), instance_id="i-0123456789abcdef0")
    with pytest.raises(ReportRejected, match="is not tagged") as rejected:
        stage.local.hear(report)
    assert rejected.value.reason == "not_tagged"


def the_active_node_is_terminated(stage: Stage) -> None:
    cluster, instance = stage.cluster, stage.cluster.instance("n1")
    terminate_unheard(cluster, "n1")
    assert cluster.world.holder() == ("n1" if stage.is_so else None)
    assert Ec2(stage.local.ec2).describe_node(instance) is None, "it is no member any more"
    stage.local.arbiter.on_instance_state(instance, "terminated", stage.local.now_ms)
    stage.local.hear(cluster.claims("n2"))
    assert cluster.world.holder() == cluster.holder == "n2"


def an_old_association_is_removed_late(stage: Stage) -> None:
    cluster, old = stage.cluster, stage.cluster.moves()[-1].association_id
    cluster.world.associate("n2")
    since = cluster.aws.journal.now()
    ElasticIpProvider(stage.local.ec2).disassociate(old)
    (call,) = cluster.calls(since, "local")
    assert call.outcome == ("ok" if stage.is_so else "InvalidAssociationID.NotFound")
    assert cluster.world.holder() == "n2"


def an_overlay_address_moves(stage: Stage) -> None:
    """The move is settled when the calls return. It is not made again while packets lag."""
    cluster, local = stage.new_cluster(resources=(), overlays={"eip": "10.99.0.10"}), stage.local
    moving_routes(cluster.aws, local)
    local.hear(cluster.stands_by("n1"))
    since = cluster.aws.journal.now()
    local.hear(cluster.claims("n2", lost=()))
    local.hear(cluster.report("n2", state="started", for_ms=0))
    assert (cluster.holder, cluster.address.phase) == ("n2", Phase.SETTLED)
    Invocations.eventually(lambda: [{}] * (cluster.world.holder() == "n2"), seconds=30)
    calls = [c for c in cluster.calls(since, "local") if c.operation == "ReplaceRoute"]
    assert len(calls) == len(cluster.world.overlays["eip"].tables)
    lag = cluster.world.moves("eip")[-1].at - max(call.at + call.seconds for call in calls)
    assert (lag > other_readings.ROUTE_SECONDS / 2) == stage.is_so


def nodes_report(stage: Stage) -> None:
    """Without the key, no node can report, and the agent's `doctor` says so. Nothing moves."""
    if stage.is_so:
        assert not second_way(stage.cluster)
        fails_over(stage.cluster)
        return
    with pytest.raises(ClientError, match="AccessDenied"):
        stage.cluster.put(stage.cluster.claims("n2"))
    assert "does not take reports: refused" in second_way(stage.cluster)
    assert stage.cluster.world.holder() == "n1"


def only_eventbridge_is_left(why: str) -> Callable[[Stage], None]:
    def scene(stage: Stage) -> None:
        warning = second_way(stage.cluster)
        assert not warning if stage.is_so else why in warning
        fails_over(stage.cluster)

    return scene


def the_dashboard_refreshes(stage: Stage) -> None:
    cluster, other = stage.cluster, stage.new_cluster()
    stage.local.settle_on_n1(other)  # with one cluster there is no overview
    memory = DynamoDbFleetStore(stage.local.dynamodb, cluster.table_name)
    memory.save_cluster_ids(frozenset({cluster.id, other.id}))

    def page(**fields: str) -> str:
        host, port = server.server_address[:2]
        with urllib.request.urlopen(f"http://{host!s}:{port}/?{urlencode(fields)}") as answer:
            return str(answer.read().decode())

    with WidgetServer(cluster.aws) as server:
        opened = page(call=json.dumps({"cluster": cluster.id}))
        refreshed = page(forms=unescape(re.findall(r'name="forms" value="([^"]*)"', opened)[0]))
    assert "All clusters" in opened
    assert ("← All clusters" in refreshed) == stage.is_so
    assert cluster.id in refreshed


SCENES: dict[str, Callable[[Stage], None]] = {
    "dry_runs_look_up": a_standby_is_gone_without_an_event,
    "unknown_instances_are_left_out": an_unknown_instance_reports,
    "terminated_instances_keep_addresses": the_active_node_is_terminated,
    "gone_associations_are_no_error": an_old_association_is_removed_late,
    "routes_work_late": an_overlay_address_moves,
    "credentials_name_their_instance": nodes_report,
    "url_lets_nodes_in": only_eventbridge_is_left("the function's URL does not take reports"),
    "url_names_the_instance": only_eventbridge_is_left("identity"),
    "widgets_carry_forms": the_dashboard_refreshes,
}


@pytest.mark.parametrize("is_so", [False, True])
@pytest.mark.parametrize("guess", SCENES)
def test_the_product_does_what_the_row_says(
    new_cluster: NewCluster, local: Local, guesses: Guesses, guess: str, is_so: bool
) -> None:
    cluster = new_cluster()
    cluster.settle_on_n1()
    setattr(guesses, guess, is_so)
    SCENES[guess](Stage(cluster, local, new_cluster, is_so))


@pytest.mark.parametrize(
    "guess", sorted({*Guesses.__slots__} - {"credentials_name_their_instance"})
)
def test_no_other_guess_that_is_wrong_stands_in_the_way_of_a_new_cluster_or_its_failover(
    cluster: Cluster, local: Local, guesses: Guesses, guess: str
) -> None:
    setattr(guesses, guess, not getattr(guesses, guess))
    cluster.say(cluster.stands_by("n2", next_report_within_ms=PATIENT_MS))
    cluster.say(cluster.keeps_claiming("n1", lost=()))
    cluster.say(cluster.runs("n1", for_ms=0, next_report_within_ms=PATIENT_MS))
    local.now_ms = int(time.time() * 1000)
    assert Watched(local, cluster).look(0) == {"clusters": 1, "not_ready": 0}
    fails_over(cluster)


def test_a_failover_needs_no_description_of_instances_which_fails_while_a_zone_is_disrupted(
    aws: EmbeddedAws, watched: Watched
) -> None:
    cluster, local = watched.cluster, watched.local
    aws.faults.set("error", operation="DescribeInstances", code="Unavailable", status=503)
    local.hear(local.n1_dies(cluster))
    assert cluster.world.holder() == "n2"
    with pytest.raises(Ec2Error, match="Unavailable"):
        watched.look(1)
    assert watched.gauges[-1]["Unchecked"] == 1
