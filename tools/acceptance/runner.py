"""The life cycle of a run: check the preconditions, run the steps, and always clean up."""

from __future__ import annotations

import contextlib
import signal
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from types import FrameType

from tools.acceptance import report
from tools.acceptance.checks import Result
from tools.acceptance.cleanup import Cleanup
from tools.acceptance.errors import AcceptanceError, describe_error
from tools.acceptance.measurements import capacity
from tools.acceptance.packaging import Builder
from tools.acceptance.run import Account, Run, build_filters
from tools.acceptance.steps import MEASUREMENT_STEPS, SETUP_STEPS, Step, run_steps
from tools.acceptance.timing import Timing

EXIT_LEFTOVERS = 3
_TIME_LIMIT_SIGNAL = signal.SIGUSR1
_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, _TIME_LIMIT_SIGNAL)
_KEPT_NOTE = "All resources were kept because of --keep. They cost money until you use --clean-up."
_UNFINISHED_NOTE = "The run has not finished. If it was killed, use --resume or --clean-up."


class RunStopped(BaseException):
    """A signal stopped the run. This is not an `Exception`, so that no step can swallow it."""


@contextlib.contextmanager
def stop_on_signal(log: Callable[[str], None], time_limit: float) -> Iterator[Callable[[], None]]:
    """Raise `RunStopped` on the first signal, or after `time_limit` seconds.

    Later signals are only logged, because a second Ctrl-C would abort the cleanup and leave
    resources that cost money. The time limit also uses a signal, so that it interrupts any wait.

    Yields:
        A function to call before the cleanup. After that, even a first signal is only logged.
    """
    is_finishing = False

    def handle_signal(number: int, _frame: FrameType | None) -> None:
        nonlocal is_finishing
        if is_finishing:
            log("Still cleaning up. Please wait, or use kill -9 and run again with --clean-up.")
            return
        is_finishing = True
        cause = "the time limit" if number == _TIME_LIMIT_SIGNAL else signal.Signals(number).name
        raise RunStopped(cause)

    def ignore_signals() -> None:
        nonlocal is_finishing
        is_finishing = True
        timer.cancel()

    thread_id = threading.get_ident()
    timer = threading.Timer(time_limit, signal.pthread_kill, (thread_id, _TIME_LIMIT_SIGNAL))
    previous_handlers = {number: signal.signal(number, handle_signal) for number in _STOP_SIGNALS}
    timer.start()
    try:
        yield ignore_signals
    finally:
        ignore_signals()
        timer.join()
        for number, handler in previous_handlers.items():
            signal.signal(number, handler)


def run_acceptance_test(
    account: Account,
    builder: Builder,
    folder: Path,
    *,
    timing: Timing,
    log: Callable[[str], None],
    keep: bool = False,
    resume: bool = False,
    steps: Sequence[Step] = MEASUREMENT_STEPS,
) -> int:
    """Deploy both stacks, run the measurements, clean up and write the report.

    Args:
        account: The account and region to use.
        builder: Builds the arbiter's template and the agent package.
        folder: The directory for the report.
        timing: The timeouts and intervals.
        log: Prints a progress message.
        keep: Skip the cleanup, for example to inspect the dashboard.
        resume: Continue the run whose report is in `folder`.
        steps: The steps to run after the setup.

    Returns:
        The exit status: 0 if all checks passed, 1 if a check did not pass or the report could not
        be written, and 3 if resources could not be deleted.
    """
    report.require_writable(folder)
    run, cleanup = Run(account, timing, log), Cleanup(account, timing, log)
    started_at = _prepare(run, cleanup, folder, resume=resume)
    run.save = lambda: _write_report(run, folder, started_at, [_UNFINISHED_NOTE])
    leftovers, skip_reason = list[str](), "The run ended before this check"
    with stop_on_signal(log, timing.time_limit) as ignore_signals:
        try:
            run.save()
            set_up(run, builder)
            run_steps(run, steps)
        except RunStopped as cause:
            skip_reason = f"Stopped by {cause}"
            log(skip_reason)
        finally:
            with contextlib.suppress(RunStopped):  # A signal may arrive at this very moment.
                ignore_signals()
            log(_KEPT_NOTE if keep else "Cleaning up")
            if not keep:
                leftovers = cleanup.delete()
            # Leftovers cost money, so print them before anything else can fail.
            for leftover in leftovers:
                log(f"LEFT IN THE ACCOUNT: {leftover}")
            for step in (*SETUP_STEPS, *steps):
                for check_id in step.check_ids:
                    run.results.setdefault(check_id, Result(check_id, skip_reason, "skipped"))
            paths = _write_report(run, folder, started_at, [_KEPT_NOTE] if keep else leftovers)
            for path in paths:
                log(f"Wrote {path}")
    if leftovers:
        log("Resources are left. Check your credentials, then use --resume or --clean-up.")
        return EXIT_LEFTOVERS
    statuses = {result.status for result in run.results.values()}
    return 0 if paths and statuses <= {"passed", "unsupported"} else 1


def set_up(run: Run, builder: Builder) -> None:
    """Deploy both stacks and wait for a healthy cluster. Record any failure as a result."""
    with tempfile.TemporaryDirectory() as work_dir:
        run.build_template = lambda: builder.build_template(run.names.bucket, Path(work_dir))
        run.build_agent_package = lambda: builder.build_agent_package(Path(work_dir))
        run_steps(run, SETUP_STEPS)


def _prepare(run: Run, cleanup: Cleanup, folder: Path, *, resume: bool) -> str:
    """Check the preconditions before anything is created, and return the run's start time.

    Raises:
        AcceptanceError: The run cannot start. The message explains what to do.
    """
    started_at = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    if resume:
        started_at, run.results = report.read(folder, run.names)
        has_nodes = _is_deployed(run, run.names.cluster_stack) and _are_nodes_running(run)
        # Replacing the nodes requires a new state table, because the old one lists the old nodes.
        can_reuse = _is_deployed(run, run.names.arbiter_stack) and (
            has_nodes or run.stacks.find(run.names.cluster_stack) is None
        )
        if leftovers := cleanup.delete(standalone_only=can_reuse):
            raise AcceptanceError(f"Cannot resume until these are deleted: {'; '.join(leftovers)}")
        if can_reuse and has_nodes:
            _restore_tags(run)
            return started_at
    elif existing := cleanup.find():
        for resource in existing:
            run.log(f"Found existing {resource.name}")
        raise AcceptanceError(
            "Another run with this name is in progress or has left resources. "
            "Use --resume, --clean-up or another --name."
        )
    run.results["quotas"] = capacity.check_quotas(run.account)
    capacity.find_zones(run.account)
    return started_at


def _is_deployed(run: Run, stack: str) -> bool:
    """Return True if a stack is usable and is not the fallback network, which has no outputs."""
    return run.stacks.is_usable(stack) and bool(run.stacks.get_outputs(stack))


def _are_nodes_running(run: Run) -> bool:
    ids = list(run.get_instances().values())
    filters = build_filters({"instance-id": ids, "instance-state-name": ["running"]})
    reservations = run.client("ec2").describe_instances(Filters=filters)["Reservations"]
    return sum(len(reservation["Instances"]) for reservation in reservations) == len(ids)


def _restore_tags(run: Run) -> None:
    """Restore the original cluster tags, which an interrupted policy step may have removed.

    If the interfaces need a tag that CloudFormation did not add, the `doctor` step adds it.
    """
    if run.has_measured("tags"):
        instances = list(run.get_instances().values())
        were_tagged = run.results["tags"].values["tagged_interface_count"]
        run.tag([*instances, *(map(run.get_interface, instances) if were_tagged else ())])


def _write_report(run: Run, folder: Path, started_at: str, leftovers: list[str]) -> Sequence[Path]:
    """Write the report and return its paths. On failure, log the error and return no paths."""
    placeholders = {
        run.account.web_client.get_public_ip(): "YOUR-ADDRESS",
        str(Path.home()): "~",
        run.names.account: "ACCOUNT",
    }
    try:
        content = report.build(run.names, started_at, run.results, leftovers)
        return report.write(folder, report.redact(content, placeholders))
    except Exception as error:  # noqa: BLE001 - the exit status must still indicate any leftovers
        run.log(f"Failed to write the report (see the results above): {describe_error(error)}")
        return ()
