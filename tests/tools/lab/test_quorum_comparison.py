"""The measurements and goals of the comparison with corosync-qdevice."""

from __future__ import annotations

from pathlib import Path

import pytest

from tools.lab.cluster.protocol import ClusterError
from tools.lab.scenarios import quorum_comparison
from tools.lab.scenarios.quorum_comparison import (
    SUITE,
    QuorumChange,
    measure_quorum_overlap,
    parse_quorum_changes,
)
from tools.lab.scenarios.results import Result
from tools.lab.scenarios.runner import Options

_JOINED = """\
Mar 03 10:00:00.000 notice  [QUORUM] This node is within the primary component and will provide
Mar 03 10:00:00.000 notice  [QUORUM] Members[2]: 1 2
"""
_WON = "Mar 03 10:00:10.000 notice  [QUORUM] Members[1]: 1\n"
_LOST = """\
Mar 03 10:00:14.000 notice  [QUORUM] This node is within the non-primary component and will NOT
Mar 03 10:00:14.000 notice  [QUORUM] Members[1]: 2
"""


def test_overlap_lasts_from_the_win_until_the_peer_loses_quorum_or_power() -> None:
    changes = [
        *parse_quorum_changes("n1", _JOINED + _WON),
        *parse_quorum_changes("n2", _JOINED + _LOST),
    ]
    start = changes[0].at
    assert round(measure_quorum_overlap(changes, start, start + 20)) == 4
    assert round(measure_quorum_overlap(changes, start + 11, start + 13)) == 2
    power_loss = QuorumChange(start + 11, "n2")
    assert round(measure_quorum_overlap([*changes, power_loss], start, start + 20)) == 1


@pytest.mark.parametrize(
    ("name", "values", "is_ok"),
    [
        ("both_quorate_seconds", {"stop": [4, 0, 0], "qdevice": [0, 0, 4]}, True),
        ("both_quorate_seconds", {"stop": [5, 0, 0], "qdevice": [0, 0, 4]}, False),
        ("multiple_active_seconds", {"stop": [1, 1, 1], "qdevice": [0, 0, 4]}, False),
        ("database_stops", {"stop": [0, 1, 0], "qdevice": [0, 0, 0]}, False),
        ("takeover_seconds", {"freeze": [5, 5.5, 9], "two_node": [4, 4, 4]}, True),
        ("takeover_seconds", {"freeze": [5, 5.6, 6], "two_node": [4, 4, 9]}, False),
    ],
)
def test_comparison_fails_only_if_a_goal_is_missed(
    name: str, values: dict[str, list[float]], *, is_ok: bool
) -> None:
    results = [
        Result("power-loss", variant, values={name: value})
        for variant, runs in values.items()
        for value in runs
    ]
    SUITE.compare(results)
    assert all(result.ok for result in results) is is_ok


def test_missing_packages_are_reported_with_the_download_command(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(quorum_comparison, "PACKAGE_DIR", tmp_path)
    with pytest.raises(ClusterError, match="apt-get download"):
        next(SUITE.run_variant("qdevice", ["power-loss"], Options()))
