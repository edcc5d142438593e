"""After a rollback, the table holds items from a newer version. They must stay readable."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import fields, is_dataclass
from pathlib import Path
from typing import Any, cast

import pytest
from eip_arbiter.aws import codec as state_item
from eip_arbiter.aws import fleet_store
from eip_arbiter.aws.codec import Codec

from tests.support.local_reconciler import LocalReconciler

STATE_ITEM = Path(__file__).with_name("item-0.3.json").read_text()
Document = dict[str, Any]


def only_alert(document: Document) -> Document:
    (alert,) = document["alerts"].values()
    return cast("Document", alert)


def add_alert_of_unknown_kind(document: Document) -> None:
    alert = only_alert(document)
    document["alerts"]["web/added"] = {**alert, "problem": {**alert["problem"], "kind": "added"}}


NEWER_DOCUMENTS: dict[str, Callable[[Document], object]] = {
    "new top-level key": lambda d: d.update(added=1),
    "new key in the EC2 findings": lambda d: d.update(ec2={"eip": {"at_ms": 1, "added": 1}}),
    "new key in an alert": lambda d: only_alert(d).update(added=1),
    "new key in a problem": lambda d: only_alert(d)["problem"].update(added=1),
    "new kind of problem": add_alert_of_unknown_kind,
    "new severity": lambda d: only_alert(d).update(notified_severity="added"),
    "removed key": lambda d: only_alert(d)["problem"].pop("message"),
    "different shape": lambda d: d.update(alerts=[1, 2]),
}


@pytest.mark.parametrize("change", NEWER_DOCUMENTS)
def test_check_still_alerts_when_its_item_is_from_a_newer_version(
    local_reconciler: LocalReconciler, change: str
) -> None:
    cluster, dynamodb = local_reconciler.cluster, local_reconciler.local.dynamodb
    for _ in range(3):
        local_reconciler.local.wait(55)
        local_reconciler.local.deliver(cluster.runs("n1"))  # n2 has stopped reporting
        local_reconciler.run_once(5)
    assert local_reconciler.notifier.kinds == ["Problem Opened"]
    item = cluster.table()[f"cluster#{cluster.id}", "watch"]
    document = json.loads(item["found"]["S"])
    NEWER_DOCUMENTS[change](document)
    dynamodb.put_item(
        TableName=cluster.table_name, Item={**item, "found": {"S": json.dumps(document)}}
    )

    local_reconciler.local.deliver(cluster.runs("n1"))
    assert local_reconciler.run_once(1) == {"clusters": 1, "not_ready": 1}
    local_reconciler.send_heartbeats()
    assert local_reconciler.run_once(1) == {"clusters": 1, "not_ready": 0}
    assert local_reconciler.notifier.kinds[-1] == "Problem Resolved"
    if change.startswith(("new key", "new top-level key")):
        assert local_reconciler.notifier.kinds.count("Problem Opened") == 1, (
            "the open alert was remembered"
        )


def test_state_item_is_read_when_a_newer_version_appended_values_to_its_lists() -> None:
    item, extra = json.loads(STATE_ITEM), [None] * 20
    report, address = next(iter(item["r"].values())), item["a"]["vip"]
    resource = next(iter(report["k"]))
    records: list[tuple[Document, str, list[Any]]] = [
        (report, "o", ["ops-1", "done", ""]),
        (report["k"], resource, ["started", 5]),
        (report.setdefault("c", {}), resource, [True, "n1", "", 3, "group"]),
        (address.setdefault("an", {}), "i-1", ["split", 1, 2, 3]),
    ]
    for parent, key, values in records:
        parent[key] = [*values, *extra]

    state = state_item.decode_state("web", item)

    assert state.addresses["vip"].replies["i-1"].at_ms == 3
    stored = next(node.report for node in state.nodes.values() if node.report)
    assert (stored.resources[resource].for_ms, stored.resources[resource].group) == (5, "group")


def test_every_field_of_a_check_result_has_a_stored_key() -> None:
    """A field without a key would silently lose its value between two checks."""
    codecs = [value for value in vars(fleet_store).values() if isinstance(value, Codec)]
    assert codecs
    for codec in codecs:
        assert is_dataclass(codec._record_type)  # noqa: SLF001
        unstored = {field.name for field in fields(codec._record_type)} - set(codec._keys)  # noqa: SLF001
        assert unstored <= {"silences", "move_emails", "revision"}  # These are separate attributes.
