"""The life cycle of a run: run the checks, always clean up, and print the report."""

from __future__ import annotations

import contextlib
import signal
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from enum import IntEnum
from pathlib import Path
from types import FrameType
from typing import Literal, NamedTuple

from tools.acceptance.assumptions import describe_assumptions
from tools.acceptance.checks import CHECKS, Check
from tools.acceptance.cleanup import delete_resources, find_resources
from tools.acceptance.errors import AcceptanceError, CheckFailedError, describe_error
from tools.acceptance.evidence import redact, save_evidence
from tools.acceptance.run import Run

_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class ExitStatus(IntEnum):
    """The exit status of the command."""

    PASSED = 0
    NOT_PASSED = 1
    NOT_STARTED = 2
    RESOURCES_REMAIN = 3


class Result(NamedTuple):
    """The result of a check.

    Attributes:
        status: `failed` contradicts an assumption, and `error` means that nothing was learned.
        message: What the check has observed.
    """

    status: Literal["passed", "failed", "error", "skipped"]
    message: str


_SKIPPED = Result("skipped", "the run ended before this check")


def log(message: str) -> None:
    """Print a progress message with the current time."""
    with contextlib.suppress(OSError):  # A closed terminal must not abort the cleanup.
        print(time.strftime("%H:%M:%S"), message, flush=True)


def run_acceptance_test(run: Run, checks: Sequence[Check] = CHECKS) -> ExitStatus:
    """Run the checks, save the evidence, clean up, and print the report.

    Raises:
        AcceptanceError: Resources with the run's names exist, or the report's folder cannot be
            created. Nothing was changed.
    """
    if existing := find_resources(run):
        raise AcceptanceError(
            f"These resources already exist: {', '.join(existing)}. "
            "If an earlier run left them, use --clean-up. Otherwise, use another --name."
        )
    folder = _create_folder(run)
    results = dict.fromkeys(checks, _SKIPPED)
    with _interrupt_once() as ignore_signals:
        try:
            for check in checks:
                passed = {each.id for each, result in results.items() if result.status == "passed"}
                if check.needs and check.needs not in passed:
                    results[check] = Result("skipped", f"{check.needs} has not passed")
                    continue
                log(f"Checking: {check.expectation}")
                results[check] = _run_check(run, check)
                log(f"{check.id}: {results[check].status}")
        except KeyboardInterrupt:
            log("Interrupted")
        finally:
            with contextlib.suppress(KeyboardInterrupt):  # A signal may arrive at this moment.
                ignore_signals()
            log(f"Saving the events and the logs in {folder}")
            with _log_write_error():
                save_evidence(run, folder)
            is_clean = clean_up(run)
    report = format_report(run, results, is_clean=is_clean)
    with _log_write_error():
        (folder / "report.txt").write_text(report.lstrip() + "\n", encoding="utf-8")
    print(f"{report}\nThe report, the events and the logs are in {folder}")
    if not is_clean:
        return ExitStatus.RESOURCES_REMAIN
    has_passed = all(result.status == "passed" for result in results.values())
    return ExitStatus.PASSED if has_passed else ExitStatus.NOT_PASSED


def clean_up(run: Run) -> bool:
    """Delete the run's resources, and print what remains. Return True if nothing remains."""
    leftovers = delete_resources(run, log)
    for leftover in leftovers:
        log(f"LEFT IN THE ACCOUNT: {leftover}")
    log("Fix the errors, then use --clean-up." if leftovers else "No resources are left.")
    return not leftovers


def format_report(run: Run, results: Mapping[Check, Result], *, is_clean: bool) -> str:
    """Return the report. It is meant to be shared, so it does not identify the user."""
    lines = [f"\nAcceptance test report for {run.region}, {time.strftime('%Y-%m-%d')}\n"]
    for check, result in results.items():
        lines.append(f"{result.status:<8} {check.id}: {check.expectation}")
        details = result.message.splitlines()
        if result.status == "failed":
            details += describe_assumptions(check.id)
        lines += [f"{'':<8} {line}" for line in details]
    lines.append("\nAll resources were deleted." if is_clean else "\nRESOURCES REMAIN. See above.")
    return redact(run, "\n".join(lines))


def _create_folder(run: Run) -> Path:
    folder = run.output_folder / time.strftime(f"{run.name}-%Y%m%d-%H%M%S")
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise AcceptanceError(f"Cannot create the folder for the report: {error}") from None
    return folder


@contextlib.contextmanager
def _log_write_error() -> Iterator[None]:
    """Keep a full disk from preventing the cleanup or the printed report."""
    try:
        yield
    except OSError as error:
        log(f"Cannot save a file: {error}")


def _run_check(run: Run, check: Check) -> Result:
    try:
        return Result("passed", check.function(run))
    except CheckFailedError as error:
        return Result("failed", str(error))
    except Exception as error:  # noqa: BLE001 - the other checks can still run
        return Result("error", describe_error(error))


@contextlib.contextmanager
def _interrupt_once() -> Iterator[Callable[[], None]]:
    """Raise `KeyboardInterrupt` on the first signal that asks the process to stop.

    Later signals are only logged, because they would abort the cleanup and leave resources that
    cost money.

    Yields:
        A function to call before the cleanup. After that, even a first signal is only logged.
    """
    is_finishing = False

    def ignore_signals() -> None:
        nonlocal is_finishing
        is_finishing = True

    def handle_signal(_number: int, _frame: FrameType | None) -> None:
        if not is_finishing:
            ignore_signals()
            raise KeyboardInterrupt
        log("Still cleaning up. Please wait, or use kill -9 and run again with --clean-up.")

    previous_handlers = {number: signal.signal(number, handle_signal) for number in _STOP_SIGNALS}
    try:
        yield ignore_signals
    finally:
        for number, handler in previous_handlers.items():
            signal.signal(number, handler)
