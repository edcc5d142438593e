"""The table says what the samples say: the goals can be missed, and what never happened shows."""

from __future__ import annotations

import dataclasses
import json
from typing import Any

import pytest

from tools.bench import page
from tools.bench.rows import Row, overlay_rows, rows


def samples(**changes: Any) -> dict[str, dict[str, list[Any]]]:
    def takeover(address: float, nobody: float = 0.0) -> dict[str, float]:
        return {
            "address_seconds": address,
            "started_seconds": address + 0.1,
            "unassigned_seconds": nobody,
        }

    partition = {
        "moves": 0,
        "displaced_seconds": 0.0,
        "multiple_active_seconds": 0.0,
        "stopped_seconds": 0.0,
        "restarts": 0,
        "successor_seconds": 4.0,
    }
    return {
        "planned stop": {
            "Dummy": [takeover(0.1), takeover(0.2), takeover(0.3)],
            "awseip": [takeover(8.0, nobody=5.0)],
            "EIP Arbiter": [takeover(0.2), takeover(0.3), takeover(0.4)],
        },
        "partition": {"EIP Arbiter": [partition, {**partition, **changes}]},
    }


def overlay_samples() -> dict[str, dict[str, list[Any]]]:
    made = samples()
    refused = {"seconds": 30.0, "other_routes_seconds": 4.0, "recovery_seconds": 2.0}
    return {
        "3 tables, planned stop": {**made["planned stop"], "aws-vpc-move-ip": []},
        "partition": made["partition"],
        "one table refused": {
            "aws-vpc-move-ip": [{**refused, "other_routes_seconds": None}],
            "EIP Arbiter": [refused],
        },
        "drift": {
            "aws-vpc-move-ip": [{"recovery_seconds": None}],
            "EIP Arbiter": [{"recovery_seconds": 70.0}],
        },
    }


def row(name: str, **changes: Any) -> Row:
    (found,) = (one for one in rows(samples(**changes)) if one.name == name)
    return found


def test_a_cell_is_the_median_and_the_spread() -> None:
    stop = row("planned stop: fault to address, s")
    assert stop.cell("EIP Arbiter") == "0.3 (0.2 to 0.4)"
    assert stop.cell("awseip") == "8 (8 to 8)"
    assert stop.met is True
    assert row("planned stop: no node has the address, s").cell("Dummy") == "-"


def test_a_takeover_far_beyond_the_bare_cluster_misses_its_goal() -> None:
    made = samples()
    for one in made["planned stop"]["EIP Arbiter"]:
        one["address_seconds"] += 0.5
    (found,) = (o for o in rows(made) if o.name == "planned stop: fault to address, s")
    assert found.met is False


def test_the_page_is_what_the_results_say() -> None:
    results = json.loads(page.RESULTS.read_text(encoding="utf-8"))
    assert page.PAGE.read_text(encoding="utf-8") == page.page(results)
    assert results["rows"] == [dataclasses.asdict(one) for one in rows(results["contest"])]


def test_the_page_tells_of_overlay_addresses_once_they_are_measured() -> None:
    results = json.loads(page.RESULTS.read_text(encoding="utf-8"))
    results.pop("overlay", None)
    without = page.page(results)
    told = page.page({**results, "overlay": overlay_samples()})
    assert "## Overlay addresses" not in without
    head, _, rest = told.partition("\n## Overlay addresses")
    table, _, last = rest.partition("\n## Without AWS and without a cluster")
    assert f"{head}\n## Without AWS and without a cluster{last}" == without
    assert "|  | Dummy | aws-vpc-move-ip | EIP Arbiter | goal |  |" in table
    assert "to the other routes, s | - | never 1 of 1 | 4 (4 to 4) | always | met |" in table


def test_a_last_route_that_comes_late_misses_its_goal() -> None:
    made = overlay_samples()
    name = "3 tables, planned stop: fault to the last route, s"
    assert {one.name: one.met for one in overlay_rows(made)}[name] is True
    for one in made["3 tables, planned stop"]["EIP Arbiter"]:
        one["address_seconds"] += 1.5
    assert {one.name: one.met for one in overlay_rows(made)}[name] is False


@pytest.mark.parametrize(
    ("name", "changes", "cell"),
    [
        ("partition of 40 s: address moves", {"moves": 2}, "1 (0 to 2)"),
        ("after the partition: starts and stops on the active node", {"restarts": 2}, "1 (0 to 2)"),
        (
            "then the active node dies: takeover, s",
            {"successor_seconds": None},
            "4 (4 to 4), never 1 of 2",
        ),
    ],
)
def test_one_bad_run_misses_the_goal(name: str, changes: dict[str, Any], cell: str) -> None:
    assert row(name).met is True
    bad = row(name, **changes)
    assert (bad.met, bad.cell("EIP Arbiter")) == (False, cell)
