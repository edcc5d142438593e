"""The output format and the exit status of `eip-agent doctor`."""

from __future__ import annotations

from eip_agent.tools.doctor.findings import failure, get_exit_status, note, ok, warning
from eip_agent.tools.doctor.main import format_report


def test_exit_status_follows_the_most_severe_finding() -> None:
    passed, noted = ok("a", "b"), note("a", "b")
    warned, failed = warning("a", "b", "c"), failure("a", "b", "c")
    assert get_exit_status([]) == get_exit_status([passed, noted]) == 0
    assert get_exit_status([passed, warned]) == 2
    assert get_exit_status([warned, failed, passed]) == 1


def test_report_lists_failures_first_and_hides_passed_checks() -> None:
    findings = [
        ok("A long name", "passed"),
        note("A", "unusual"),
        warning("B", "slow", "Run: tune"),
        failure("CD", "broken", "Run: repair"),
    ]
    assert format_report(findings, verbose=False, use_color=False).splitlines() == [
        "failure  CD  broken",
        "             Run: repair",
        "warning  B   slow",
        "             Run: tune",
        "note     A   unusual",
        "",
        "This node is not ready for a failover. Failures: 1, warnings: 1, passed: 1.",
    ]


def test_report_is_only_a_summary_when_all_checks_pass() -> None:
    report = format_report([ok("A", "passed")], verbose=False, use_color=False)
    assert report == "This node is set up for a failover. Failures: 0, warnings: 0, passed: 1.\n"


def test_verbose_report_lists_passed_checks_last() -> None:
    findings = [ok("A", "passed"), warning("B", "slow", "Run: tune")]
    lines = format_report(findings, verbose=True, use_color=False).splitlines()
    assert lines[2] == "ok       A  passed"
    assert "review the warnings" in lines[-1]


def test_report_colors_the_level_and_replaces_other_control_characters() -> None:
    report = format_report([failure("A", "x\x1b[2J", "y\x1b[2J")], verbose=False, use_color=True)
    assert report.startswith("\x1b[31mfailure\x1b[0m  A  x?[2J\n            y?[2J\n")
