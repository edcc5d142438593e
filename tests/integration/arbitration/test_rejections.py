"""Rejected input leaves the table unchanged, is logged with its reason, and is counted."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Self

import pytest

from tests import ROOT
from tests.support.cluster_driver import Cluster
from tests.support.invocations import lines, metrics
from tests.support.report_mutations import REJECTED, Mutation
from tools.lab.emulator.runtime import Invocation
from tools.lab.emulator.world import CLUSTER_TAG

ACCEPTED = sorted((ROOT / "events" / "accepted").glob("*.json"))


@dataclass
class NoChangeGuard:
    """Asserts that the table and the addresses do not change."""

    cluster: Cluster

    def __enter__(self) -> Self:
        self.since = self.cluster.aws.journal.now()
        self.before = self.cluster.table()
        return self

    def __exit__(self, *_error: object) -> None:
        assert self.cluster.table() == self.before
        assert self.cluster.aws.journal.moves(since=self.since) == []


@pytest.fixture
def no_changes(shared_cluster: Cluster) -> Iterator[NoChangeGuard]:
    with NoChangeGuard(shared_cluster) as guard:
        yield guard


def assert_rejected(invocation: Invocation, reason: str) -> str:
    """Assert that the rejection was logged once and counted by reason, and return its details.

    The invocation must succeed, so that it does not count toward the arbiter's alarm.
    """
    assert invocation.error is None
    (entry,) = lines(invocation)
    assert (entry["level"], entry["reason"]) == ("WARNING", reason)
    assert entry["message"] == "Report rejected"
    assert "error" not in entry
    assert metrics(invocation) == [
        ("RejectedReports", "Reason", reason, 1),
    ]
    return str(entry["details"])


def load_sample(cluster: Cluster, path: Path) -> Any:
    return adapt_sample(cluster, path.read_text())


def adapt_sample(cluster: Cluster, text: str) -> Any:
    """Parse a sample event with this cluster's IDs, so that only its intended defect remains."""
    for node, sample in (("n1", "i-0aaaaaaaaaaaaaaa1"), ("n2", "i-0bbbbbbbbbbbbbbb2")):
        text = text.replace(sample, cluster.instance(node))
    return json.loads(text.replace('"cluster_id": "web"', f'"cluster_id": "{cluster.id}"'))


@pytest.mark.parametrize("mutation", REJECTED, ids=str)
@pytest.mark.usefixtures("no_changes")
def test_rejected_event_changes_nothing(shared_cluster: Cluster, mutation: Mutation) -> None:
    event = adapt_sample(shared_cluster, json.dumps(mutation.apply())) | {"id": str(mutation)}
    # Invoke the function as EventBridge would. The bus itself would not deliver all the samples.
    shared_cluster.aws.functions.invoke_async("Arbitration", json.dumps(event).encode())
    (invocation,) = shared_cluster.invocations.of_event(event["id"])
    assert_rejected(invocation, mutation.result)


@pytest.mark.parametrize("path", ACCEPTED, ids=lambda path: path.stem)
def test_accepted_sample_is_stored(new_cluster: Callable[[], Cluster], path: Path) -> None:
    cluster = new_cluster()
    event = load_sample(cluster, path) | {"id": f"sample {path.stem}"}
    cluster.aws.functions.invoke_async("Arbitration", json.dumps(event).encode())
    (invocation,) = cluster.invocations.of_event(event["id"])
    assert invocation.error is None
    assert "RejectedReports" not in [name for name, *_ in metrics(invocation)]
    node = cluster.snapshot.nodes[event["detail"]["instance_id"]]
    assert node.report is not None
    assert (node.report.incarnation, node.report.seq) == (
        event["detail"]["incarnation"],
        event["detail"]["seq"],
    )


@pytest.mark.usefixtures("no_changes")
def test_report_sent_for_another_node_via_eventbridge_is_rejected(shared_cluster: Cluster) -> None:
    forged = replace(shared_cluster.claims("n1"), instance_id=shared_cluster.instance("n2"))
    event_id = shared_cluster.put(
        shared_cluster.claims("n1"), Detail=json.dumps(forged.to_detail())
    )
    details = assert_rejected(shared_cluster.invocations.of_event(event_id)[0], "identity")
    assert (
        f"{shared_cluster.instance('n1')} sent a report for {shared_cluster.instance('n2')}"
        in details
    )


@pytest.mark.slow_after_first
@pytest.mark.parametrize("old", [(2, 6), (2, 17), (1, 99)], ids="{0[0]}.{0[1]}".format)
def test_old_report_is_rejected_as_stale_even_if_it_is_a_claim(
    cluster: Cluster, old: tuple[int, int]
) -> None:
    cluster.settle_on_n1()
    cluster.send(cluster.stands_by("n2", incarnation=2, seq=77))
    with NoChangeGuard(cluster):
        late = cluster.claims("n2", incarnation=old[0], seq=old[1])
        details = assert_rejected(cluster.send(late), "stale")
    assert (
        details
        == f"report {old[0]}.{old[1]} of n2 is not newer than 2.77, which was already received"
    )


def test_slightly_reordered_report_is_counted_as_a_duplicate_without_a_warning(
    cluster: Cluster,
) -> None:
    cluster.settle_on_n1()
    cluster.send(cluster.stands_by("n2", seq=77))
    with NoChangeGuard(cluster):
        invocation = cluster.send(cluster.claims("n2", seq=76))
    assert [entry["level"] for entry in lines(invocation)] == ["INFO"]
    assert metrics(invocation) == [("RejectedReports", "Reason", "duplicate", 1)]


def test_event_delivered_twice_is_applied_once(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    tampering = cluster.aws.events.tamper(duplicate=1.0)
    event_id = cluster.put(cluster.stands_by("n2"))
    both = cluster.invocations.of_event(event_id, count=2)
    tampering.clear()
    assert [invocation.error for invocation in both] == [None, None]
    counted = [metric for invocation in both for metric in metrics(invocation)]
    assert counted == [("RejectedReports", "Reason", "duplicate", 1)]


@pytest.mark.parametrize(
    ("tag", "value"), [("eip-arbiter:resource", "eip"), ("eip-arbiter:private-ip-index", "0")]
)
@pytest.mark.usefixtures("no_changes")
def test_report_is_rejected_when_two_addresses_have_conflicting_tags(
    new_cluster: Callable[..., Cluster], tag: str, value: str
) -> None:
    other_cluster = new_cluster(resources=("eip", "vip"))
    first, second = other_cluster.world.addresses.values()
    ec2 = other_cluster.aws.client("ec2", "inspector")
    ec2.create_tags(Resources=[second.allocation_id], Tags=[{"Key": tag, "Value": value}])
    details = assert_rejected(other_cluster.send(other_cluster.claims("n1")), "ambiguous_address")
    both = " and ".join(sorted([first.public_ip, second.public_ip]))
    assert details == f"{both} of cluster {other_cluster.id} have the same {tag}"


@pytest.mark.usefixtures("no_changes")
def test_report_from_an_untagged_instance_is_rejected(
    shared_cluster: Cluster, new_cluster: Callable[..., Cluster]
) -> None:
    other_cluster = new_cluster()
    ec2 = shared_cluster.aws.client("ec2", "inspector")
    ec2.delete_tags(Resources=[other_cluster.instance("n1")], Tags=[{"Key": CLUSTER_TAG}])
    assert_rejected(other_cluster.send(other_cluster.claims("n1")), "not_tagged")


@pytest.mark.usefixtures("no_changes")
def test_report_from_an_instance_of_another_cluster_is_rejected(
    shared_cluster: Cluster, new_cluster: Callable[..., Cluster]
) -> None:
    other_cluster = new_cluster()
    claim = replace(other_cluster.claims("n1", lost=("n2",)), cluster_id=shared_cluster.id)
    details = assert_rejected(other_cluster.send(claim), "not_tagged")
    assert (
        details
        == f"{other_cluster.instance('n1')} is not tagged eip-arbiter:cluster={shared_cluster.id}"
    )


@pytest.mark.usefixtures("no_changes")
def test_report_from_an_instance_unknown_to_ec2_is_rejected(shared_cluster: Cluster) -> None:
    event = load_sample(shared_cluster, ACCEPTED[0])
    unknown = json.dumps(event | {"id": "unknown"}).replace(
        event["detail"]["instance_id"], "i-0123456789abcdef0"
    )
    shared_cluster.aws.functions.invoke_async("Arbitration", unknown.encode())
    assert_rejected(shared_cluster.invocations.of_event("unknown")[0], "not_tagged")


@pytest.mark.usefixtures("no_changes")
def test_payload_that_is_not_an_object_is_rejected(shared_cluster: Cluster) -> None:
    payloads: tuple[Any, ...] = ([], "text", 7, None)
    for payload in payloads:
        assert_rejected(shared_cluster.aws.invoke("Arbitration", payload), "malformed")


@pytest.mark.parametrize(
    "detail",
    [
        {},
        {"instance-id": "i-1", "state": "stopped"},
        {"instance-id": "i-0123456789abcdef0"},
        {"instance-id": "i-0123456789abcdef0", "state": "sto\x1bpped"},
        {"instance-id": ["i-0123456789abcdef0"], "state": "stopped"},
    ],
    ids=json.dumps,
)
@pytest.mark.usefixtures("no_changes")
def test_malformed_instance_state_event_is_rejected(shared_cluster: Cluster, detail: Any) -> None:
    event = {"source": "aws.ec2", "detail": detail}
    assert_rejected(shared_cluster.aws.invoke("Arbitration", event), "malformed")


def test_control_characters_in_a_node_name_do_not_reach_the_log(shared_cluster: Cluster) -> None:
    sample = load_sample(
        shared_cluster, ROOT / "events/rejected/node-name-with-control-character.json"
    )
    invocation = shared_cluster.aws.invoke("Arbitration", sample["event"])
    assert all(entry.text.isprintable() for entry in invocation.logs)


def test_valid_report_is_accepted_right_after_a_rejected_one(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    cluster.send(replace(cluster.claims("n2"), cluster_id="other"))
    invocation = cluster.send(cluster.stands_by("n2"))
    assert (invocation.error, invocation.cold, lines(invocation)) == (None, False, [])
    report = cluster.snapshot.nodes[cluster.instance("n2")].report
    assert report is not None
    assert report.seq == cluster.seqs["n2"]
