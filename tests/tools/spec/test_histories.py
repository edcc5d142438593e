"""Tests that the specification allows the real arbiter's histories and rejects faulty ones."""

from __future__ import annotations

import functools
import json
import os
import subprocess
import sys
from dataclasses import asdict
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from eip_contract.state import to_attribute

from tests import ROOT
from tests.simulation.setups import make_setup
from tests.simulation.world import World
from tests.support.prerequisites import require
from tools.spec.history import HistoryFormatError, parse_history
from tools.spec.spin import find_missing_tools
from tools.spec.validation import ValidationResult, validate

Record = dict[str, Any]
START_SECONDS = 1_795_381_200


@pytest.fixture(autouse=True)
def _require_spin() -> None:
    require("spin and gcc", available=not find_missing_tools())


@functools.cache
def simulate_history(seed: int) -> list[Record]:
    """Run the simulation with random faults, and return the history that the arbiter wrote."""
    world = World(make_setup(seed))
    world.run()
    entries = sorted(world.region.store.history.values(), key=lambda entry: entry.at_ms)
    return [
        {**asdict(entry), "message": entry.message, "facts": entry.facts.to_json()}
        for entry in entries
    ]


def build_update(second: float, term: int, rule: str, **facts: Any) -> Record:
    return {
        "at": datetime.fromtimestamp(START_SECONDS + second, UTC).isoformat(),
        "resource": "eip",
        "term": term,
        "kind": "update",
        "rule": rule,
        "message": "example",
        "facts": facts,
    }


def build_grant(second: float, term: int, rule: str, **facts: Any) -> Record:
    return build_update(second, term, rule, **facts) | {"kind": "grant"}


def build_pause(second: float) -> Record:
    until_ms = 1000 * (START_SECONDS + 3600)
    return build_update(second, 0, "pause", until_ms=until_ms) | {"resource": "*"}


def build_report(second: float, state: str, seq: int = 1) -> Record:
    return {
        "report": f"1.{seq}",
        "received_at_ms": int(1000 * (START_SECONDS + second)),
        "resources": {"eip": state},
        "pacemaker": "online",
        "healthy": True,
    }


def add_evidence(entry: Record, **reports: Record) -> Record:
    evidence = {f"i-{name}": report | {"node": name} for name, report in reports.items()}
    return entry | {"evidence": evidence}


def add_versions(*entries: Record) -> list[Record]:
    """Give the entries consecutive versions from 1, except those that already have a version."""
    return [{"version": version, **entry} for version, entry in enumerate(entries, 1)]


def change_facts(entry: Record, **facts: str) -> Record:
    return entry | {"facts": entry["facts"] | facts}


def validate_records(records: list[Record]) -> ValidationResult:
    return validate(parse_history("\n".join(map(json.dumps, records))))


FIRST_GRANT = build_grant(0, 1, "R050", node="n1")
SPLIT_BRAIN = build_update(30, 1, "R072", node="n1", claimant="n2")
HEALED = build_update(40, 1, "R999", node="n1")
TIMEOUT = build_grant(60, 2, "R070", node="n2", previous_node="n1")
REQUEST = build_update(90, 2, "failover", node="n3", previous_node="n2", request_id="ops-1")
CANCEL = build_update(90.5, 2, "cancel", ended_request_id="ops-1")
REQUESTED_GRANT = build_grant(91, 3, "R020", node="n3", request_id="ops-1")
MANUAL_MOVE = build_grant(91, 3, "move-ip", node="n3")
COMPLETED = build_update(
    95, 3, "R020", node="n3", ended_request_id="ops-1", request_outcome="completed"
)
RELEASE = build_grant(120, 4, "R061", node="n1", previous_node="n3")

N1_ACTIVE = [FIRST_GRANT, SPLIT_BRAIN, HEALED]
N2_ACTIVE = [*N1_ACTIVE, TIMEOUT]
N3_ACTIVE = [*N2_ACTIVE, REQUEST, REQUESTED_GRANT]
HISTORY = [*N3_ACTIVE, COMPLETED, RELEASE]
SECOND_IP = [entry | {"resource": "vip"} for entry in (FIRST_GRANT, TIMEOUT, REQUESTED_GRANT)]

VALID_HISTORIES = {
    "oldest entry first": HISTORY,
    "newest entry first": HISTORY[::-1],
    "beginning is missing": [COMPLETED, RELEASE],
    "request is canceled": [*N2_ACTIVE, REQUEST, CANCEL],
    "IP leaves the target of a pending request": [*N3_ACTIVE, RELEASE],
    "one request moves two IPs": sorted([*HISTORY, *SECOND_IP], key=lambda entry: entry["at"]),
    "manual move without a claim": [
        *N2_ACTIVE,
        add_evidence(MANUAL_MOVE, n3=build_report(90, "stopped")),
    ],
    "problem has the version of a step": add_versions(
        FIRST_GRANT,
        SPLIT_BRAIN,
        build_update(35, 0, "problem") | {"resource": "*", "version": 2},
        HEALED,
        TIMEOUT,
    ),
    "move is repeated after a late call": [
        *N2_ACTIVE,
        build_update(75, 2, "R031", node="n2"),
        *HISTORY[4:],
    ],
    "table is replaced": add_versions(*HISTORY)
    + add_versions(build_grant(200, 1, "R050", node="n2")),
    "grant before a pause is committed": [*N1_ACTIVE, build_pause(59.9), TIMEOUT],
}

# In each of these histories, only the last entry is wrong.
INVALID_HISTORIES = {
    "term is skipped": [*N1_ACTIVE, TIMEOUT | {"term": 3}],
    "two grants in one term": [
        *N2_ACTIVE,
        build_grant(75, 2, "R061", node="n3", previous_node="n2"),
    ],
    "grant to a stopped node": [*N1_ACTIVE, add_evidence(TIMEOUT, n2=build_report(59, "stopped"))],
    "wrong previous holder": [*N1_ACTIVE, change_facts(TIMEOUT, previous_node="n3")],
    "first grant although there is a holder": [*N1_ACTIVE, build_grant(60, 2, "R050", node="n2")],
    "unknown rule": [*N3_ACTIVE, build_update(99, 3, "R090")],
    "grant by a rule that never grants": [*N1_ACTIVE, TIMEOUT | {"rule": "R072"}],
    "grant for a request that does not exist": [*N2_ACTIVE, REQUESTED_GRANT],
    "second IP moves without the group's request": SECOND_IP,
    "grant for a canceled request": [*N2_ACTIVE, REQUEST, CANCEL, REQUESTED_GRANT],
    "grant for a request without a claim": [
        *N2_ACTIVE,
        REQUEST,
        add_evidence(REQUESTED_GRANT, n3=build_report(90, "stopped")),
    ],
    "wrong request ends": [*N3_ACTIVE, change_facts(COMPLETED, ended_request_id="ops-2")],
    "wrong request is canceled": [
        *N2_ACTIVE,
        REQUEST,
        change_facts(CANCEL, ended_request_id="ops-2"),
    ],
    "request completes without a grant": [*N2_ACTIVE, REQUEST, COMPLETED | {"term": 2}],
    "manual move during a request": [*N2_ACTIVE, REQUEST, MANUAL_MOVE],
    "grant during a pause": [*N1_ACTIVE, build_pause(45), TIMEOUT],
    "timeout although the holder responded": [
        *N1_ACTIVE,
        add_evidence(TIMEOUT, n1=build_report(59.9, "started"), n2=build_report(59, "starting")),
    ],
    "claim is older than the current grant": [
        *N3_ACTIVE,
        add_evidence(RELEASE, n1=build_report(86, "started"), n3=build_report(119, "stopped")),
    ],
    "claim is older than a known report": add_versions(
        add_evidence(FIRST_GRANT, n1=build_report(0, "started")),
        add_evidence(
            SPLIT_BRAIN, n1=build_report(30, "started"), n2=build_report(30, "started", seq=9)
        ),
        add_evidence(
            TIMEOUT, n1=build_report(50, "started"), n2=build_report(59, "started", seq=8)
        ),
    ),
    "two steps have one version": add_versions(*N1_ACTIVE, TIMEOUT | {"version": 3}),
    "move of an old term is resumed": [*N2_ACTIVE, build_update(75, 1, "R031", node="n1")],
    "time goes backward": [FIRST_GRANT, SPLIT_BRAIN, build_update(20, 1, "R999", node="n1")],
}


@pytest.mark.parametrize("name", VALID_HISTORIES)
def test_valid_history_is_allowed(name: str) -> None:
    result = validate_records(VALID_HISTORIES[name])
    assert result.allowed, result.message


@pytest.mark.parametrize("name", INVALID_HISTORIES)
def test_invalid_history_is_rejected_at_its_last_entry(name: str) -> None:
    records = INVALID_HISTORIES[name]
    result = validate_records(records)
    assert not result.allowed
    assert result.message.startswith(f"Entry {len(records)} of {len(records)} is not allowed")


def test_rejection_lists_the_possible_steps() -> None:
    message = validate_records(INVALID_HISTORIES["term is skipped"]).message
    assert "After entry 3, n1 has the IP in term 1. Possible steps: " in message
    assert "; R070 to n2 in term 2; " in message


@pytest.mark.timeout(600)  # A simulated run can take minutes on a busy machine.
@pytest.mark.parametrize("seed", range(1, 21))
def test_simulated_history_is_allowed(seed: int) -> None:
    records = simulate_history(seed)
    assert validate_records(records).message == f"All {len(records)} entries are allowed."


@pytest.mark.parametrize(
    "bug",
    [
        "unconditional_commit",
        "term_not_incremented",
        "claim_older_than_grant",
        "joining_treated_as_release",
        "request_granted_without_claim",
        "unknown_state_treated_as_release",
    ],
)
def test_history_of_a_faulty_arbiter_is_rejected_at_its_last_entry(bug: str) -> None:
    """Each file was recorded in the simulation, with the named bug added to the shipped code."""
    file = Path(__file__).with_name("faulty_histories") / f"{bug}.jsonl"
    entries = parse_history(file.read_text())
    result = validate(entries)
    assert not result.allowed
    assert result.message.startswith(f"Entry {len(entries)} of ")


def test_dynamodb_query_result_is_parsed_with_versions_and_evidence() -> None:
    sort_key = "history#{at_ms:013}#{version:010}#{resource}#{term}#{kind}"
    items = [
        {
            "pk": {"S": f"cluster#{record['cluster_id']}"},
            "sk": {"S": sort_key.format_map(record)},
            "rule": {"S": record["rule"]},
            "facts": to_attribute(record["facts"]),
            "message": {"S": f"{record['rule']}: {record['message']}"},
            "evidence": {"S": record["evidence"]},
            "ttl": {"N": "1"},
        }
        for record in simulate_history(6)
    ]
    entries = parse_history(json.dumps({"Items": items}))
    assert all(entry.version for entry in entries)
    assert any(entry.evidence for entry in entries)
    assert validate(entries).allowed


@pytest.mark.parametrize("text", ["", "[1]", "nothing", '{"entries": [{"at": "yesterday"}]}'])
def test_malformed_input_raises_a_format_error(text: str) -> None:
    with pytest.raises(HistoryFormatError):
        parse_history(text)


@pytest.mark.parametrize(
    ("records", "exit_code", "search_path"),
    [(HISTORY, 0, None), (INVALID_HISTORIES["term is skipped"], 1, None), (HISTORY, 69, "/empty")],
    ids=["allowed", "rejected", "spin is missing"],
)
def test_command_reports_the_result_in_its_exit_code(
    records: list[Record], exit_code: int, search_path: str | None, tmp_path: Path
) -> None:
    file = tmp_path / "history.json"
    file.write_text(json.dumps({"outcome": "ok", "cluster": "web", "entries": records[::-1]}))
    result = subprocess.run(
        [sys.executable, "-m", "tools.spec", "--history", str(file)],
        cwd=ROOT,
        env={**os.environ, "PATH": search_path or os.environ["PATH"]},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == exit_code, result.stderr
    if search_path:
        assert "apt-get install spin" in result.stderr
