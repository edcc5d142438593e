"""The benchmarks on real clusters, each of which repeats scenarios from tests/cluster."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from tests.cluster.harness import CONTROLS_VARIABLE, MEASUREMENTS_PROPERTY
from tools.bench import store
from tools.bench.downtime_tables import DEFAULT_CASES, SOLUTIONS
from tools.bench.pytest_runner import run_test

FOOTPRINT_NODE_ID = (
    "tests/cluster/test_footprint.py::test_idle_agents_stay_within_their_limits[reference]"
)
FLOOR_NODE_ID = (
    "tests/cluster/test_failover.py::test_pacemaker_starts_the_service_after_power_loss[web]"
)
_VARIANT_BY_SERVICE = {"nginx": "ordered", "postgres": "postgres"}
_VARIANT_BY_CASE = {
    **dict.fromkeys(DEFAULT_CASES, "ordered-delay"),
    "quorum-device": "ordered-quorum-device",
    "power-loss-unordered": "unordered",
    "short-token": "short-token",
    "broken-links": "short-token",
}
_SUFFIX_BY_SOLUTION = {"awseip": "-control", "tuned-awseip": "-tuned-control", "eip-arbiter": ""}
_TUNED_CASES = ("api-errors-delay", "manual-move-delay", "partition-delay")
"""The cases that the tuned control runs, because a monitor of `awseip` fails in them."""
_OUTAGE_TEST = "test_fallback.py::test_service_fails_over_while_arbiter_is_down"
_PARTITION_TEST = "test_partitions.py::test_client_notices_nothing_of_partition_and_merge[{}]"
_ERRORS_TEST = "test_failover.py::test_client_notices_nothing_when_credentials_and_ec2_fail[{}]"
# The variant replaces the braces.
_TEST_BY_CASE = {
    "switchover": "test_switchover.py::test_switchover_moves_service_with_one_gap[{}]",
    "power-loss": "test_failover.py::test_service_fails_over_after_power_loss[{}]",
    "partition-power-loss": (
        "test_partitions.py::test_service_fails_over_after_partition_and_power_loss[{}]"
    ),
    "lambda-outage": _OUTAGE_TEST + "[{}-lambda]",
    "dynamodb-outage": _OUTAGE_TEST + "[{}-dynamodb]",
    "slow-dynamodb": "test_failover.py::test_service_fails_over_while_dynamodb_writes_are_slow[{}]",
}
_TESTS_BY_SERVICE = {
    "nginx": {
        **_TEST_BY_CASE,
        "switchover-delay": _TEST_BY_CASE["switchover"],
        "power-loss-delay": _TEST_BY_CASE["power-loss"],
        "partition-delay": _PARTITION_TEST,
        "api-errors-delay": _ERRORS_TEST,
        "power-loss-unordered": "test_short_token.py::test_power_loss[{}]",
        "short-token": "test_short_token.py::test_power_loss[{}]",
        "broken-links": "test_short_token.py::test_broken_links[{}]",
        "manual-move-delay": "test_failover.py::test_ip_returns_after_it_was_moved_by_hand[{}]",
        "quorum-device": "test_partitions.py::test_service_follows_the_vote_of_a_quorum_device[{}]",
    },
    "postgres": {
        **_TEST_BY_CASE,
        "partition": _PARTITION_TEST,
        "api-errors": _ERRORS_TEST,
        "partition-power-loss": (
            "test_partitions.py::test_replica_takes_over_after_partition_and_power_loss[{}]"
        ),
    },
}


def has_cell(service: str, case: str, solution: str) -> bool:
    """Return True if the downtime table has a cell for a service, a case and a solution."""
    is_run = solution != "tuned-awseip" or case in _TUNED_CASES
    return is_run and case in _TESTS_BY_SERVICE[service]


def get_node_id(service: str, case: str, solution: str) -> str:
    """Return the pytest node ID of the test that measures one cell of the downtime table."""
    variant = _VARIANT_BY_CASE.get(case, _VARIANT_BY_SERVICE[service])
    test = _TESTS_BY_SERVICE[service][case].format(variant + _SUFFIX_BY_SOLUTION[solution])
    return f"tests/cluster/{test}"


def convert_to_run(properties: Mapping[str, Any]) -> dict[str, Any] | None:
    """Return the run that the results file stores for a test's properties, or None if it failed."""
    if MEASUREMENTS_PROPERTY not in properties:
        return None
    run = {
        key: value for key, value in properties[MEASUREMENTS_PROPERTY].items() if value is not None
    }
    # Only a control or an expected failure passes although it was ended at its downtime limit.
    return run if run.pop("has_finished") else run | {"recovered": "no"}


def measure_downtime(file: Path, service: str, case: str, solution: str, count: int) -> bool:
    """Repeat a case, save the results after each run, and return True if every run succeeded."""
    os.environ[CONTROLS_VARIABLE] = "1"
    node_id, runs = get_node_id(service, case, solution), []
    for number in range(1, count + 1):
        print(f"Run {number} of {count}: {node_id}", flush=True)
        runs.append(convert_to_run(run_test(node_id)))
        store.save_case(file, service, case, SOLUTIONS[solution], runs)
    return None not in runs


def measure_footprint(file: Path) -> bool:
    """Measure the idle agents once. Save the result and return True if the run succeeded."""
    if footprint := run_test(FOOTPRINT_NODE_ID).get("footprint"):
        store.save(file, "agent", footprint)
    return bool(footprint)


def measure_floor(file: Path, count: int) -> bool:
    """Measure Pacemaker's own recovery. Save the result and return True if every run succeeded."""
    seconds = [run_test(FLOOR_NODE_ID).get("recovery_seconds") for _ in range(count)]
    if all(seconds):
        store.save(file, "floor", seconds)
    return all(seconds)
