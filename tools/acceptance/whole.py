"""A whole run: makes the stacks, measures, and takes everything away again, whatever happens."""

from __future__ import annotations

import contextlib
import signal
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import FrameType

from tools.acceptance import order, report
from tools.acceptance.clean_up import CleanUp
from tools.acceptance.measures import room
from tools.acceptance.packaging import Packer
from tools.acceptance.rows import not_measured
from tools.acceptance.run import Account, Run
from tools.acceptance.waiting import AcceptanceError, Pace, reason

_TIME_IS_UP = signal.SIGUSR1
_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, _TIME_IS_UP)
_KEPT = "everything, because of --keep: run with --clean-up"
_RUNNING = "the run has not ended: if it broke, run with --resume or --clean-up"


class StoppedError(BaseException):
    """A signal asked the run to end; it is no error that a measurement may swallow."""


@contextlib.contextmanager
def stoppable(say: Callable[[str], None], seconds: float) -> Iterator[Callable[[], None]]:
    """Signals raise `StoppedError`, once: what it yields has them only be told about from then on.

    A second Ctrl-C would end the clean-up half way, and leave what costs money. After `seconds`
    the run sends itself one, which ends any wait.
    """
    at_end = False

    def stop(number: int, _frame: FrameType | None) -> None:
        nonlocal at_end
        if at_end:
            say("still cleaning up: wait, or kill -9 and run again with --clean-up")
            return
        at_end = True
        raise StoppedError(
            "the time limit" if number == _TIME_IS_UP else signal.Signals(number).name
        )

    def end() -> None:
        nonlocal at_end
        at_end = True
        timer.cancel()

    timer = threading.Timer(seconds, signal.pthread_kill, (threading.get_ident(), _TIME_IS_UP))
    before = {number: signal.signal(number, stop) for number in _SIGNALS}
    timer.start()
    try:
        yield end
    finally:
        end()
        timer.join()
        for number, handler in before.items():
            signal.signal(number, handler)


def carry_out(
    account: Account,
    packer: Packer,
    folder: Path,
    *,
    pace: Pace | None = None,
    say: Callable[[str], None],
    keep: bool = False,
    resume: bool = False,
    steps: tuple[order.Step, ...] = order.STEPS,
) -> int:
    """One run, from the first stack to the report.

    Args:
        account: Where.
        packer: How the stacks' contents are made.
        folder: Where the report goes.
        pace: How long things may take; None for AWS's.
        say: Tells the person.
        keep: Leave everything there, for a look at the dashboard.
        resume: Go on with the run whose report is in the folder.
        steps: What to measure once the stacks are made.

    Returns:
        The exit status: 0 where all is as expected, 1 where a row is not or the report could not
        be written, 3 where something is left in the account.
    """
    report.try_folder(folder)
    run = Run(account, pace or Pace(), say)
    cleaning = CleanUp(account, run.pace, say)
    began = _begin(run, cleaning, folder, resume=resume)
    run.save = lambda: _write(run, folder, began, [_RUNNING])
    left_over, why = list[str](), "the run did not come to it"
    with stoppable(say, run.pace.whole) as no_more_signals:
        try:
            run.save()
            with tempfile.TemporaryDirectory() as work:
                make(run, packer, Path(work))
            order.measure(run, steps)
        except StoppedError as stopped:
            why = f"stopped by {stopped}"
            say(why)
        finally:
            with contextlib.suppress(StoppedError):  # one that came in this very moment
                no_more_signals()
            if keep:
                say("--keep: everything stays, and costs money until --clean-up")
            else:
                say("cleaning up")
                left_over = cleaning.remove()
            # What costs money is told before anything else can go wrong.
            for problem in left_over:
                say(f"LEFT IN THE ACCOUNT: {problem}")
            for row in (row for step in (*order.FIRST, *steps) for row in step.rows):
                run.rows.setdefault(row, not_measured(row, why))
            written = _write(run, folder, began, [_KEPT] if keep else left_over)
            for path in written:
                say(f"written: {path}")
    if left_over:
        say("Something is left. With valid credentials, run again with --resume or --clean-up.")
        return 3
    verdicts = {row.verdict for row in run.rows.values()}
    return 0 if written and verdicts <= {"as expected", "not seen here"} else 1


def _begin(run: Run, cleaning: CleanUp, folder: Path, *, resume: bool) -> str:
    """Everything that can refuse a run, before it makes anything; returns when it began.

    Raises:
        AcceptanceError: It is refused; the message says what to type.
    """
    began = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    if resume:
        began, run.rows = report.read(folder, run.names)
        has_nodes = _is_usable(run, run.names.classic) and _nodes_run(run)
        # New nodes need a new state table: the arbiter remembers the former ones.
        is_usable = _is_usable(run, run.names.control) and (
            has_nodes or run.stacks.find(run.names.classic) is None
        )
        if problems := cleaning.remove(only_loose=is_usable):
            raise AcceptanceError(f"{'; '.join(problems)}. Remove that, then run with --resume.")
        if is_usable and has_nodes:
            _tag_again(run)
            return began
    elif there := cleaning.find():
        for left in there:
            run.say(f"there already: {left.what}")
        raise AcceptanceError(
            "An earlier run is still here, or still runs. Use --resume, --clean-up or --name."
        )
    run.rows["quotas"] = room.quotas(run.account)
    room.zones(run.account)
    return began


def _is_usable(run: Run, stack: str) -> bool:
    return run.stacks.is_whole(stack) and bool(run.stacks.outputs(stack))


def _nodes_run(run: Run) -> bool:
    ids = list(run.instances().values())
    asked = {"instance-id": ids, "instance-state-name": ["running"]}
    found = run.account.client("ec2").describe_instances(
        Filters=[{"Name": name, "Values": values} for name, values in asked.items()]
    )
    return sum(len(each["Instances"]) for each in found["Reservations"]) == len(ids)


def _tag_again(run: Run) -> None:
    """Gives back the tags that a broken step took off. `doctor` tags an interface that needs it."""
    if run.has("tags"):
        instances = list(run.instances().values())
        were_tagged = run.rows["tags"].figures["interfaces_tagged"]
        run.tag([*instances, *(map(run.interface, instances) if were_tagged else ())])


def _write(run: Run, folder: Path, began: str, left_over: list[str]) -> tuple[Path, ...]:
    """Writes the report; no paths where that failed, which must not hide what is left."""
    private = {run.account.outside.address(): "YOUR-ADDRESS", str(Path.home()): "~"}
    private[run.names.account] = "ACCOUNT"
    try:
        whole = report.as_json(run.names, began, run.rows, left_over)
        return report.write(folder, report.scrubbed(whole, private))
    except Exception as error:  # noqa: BLE001 - the run's rows and its exit status are told anyway
        run.say(f"the report could not be written; its rows are above: {reason(error)}")
        return ()


def make(run: Run, packer: Packer, work: Path) -> None:
    """Makes both stacks and waits until a failover would work; what fails of that is a row."""
    run.control_template = lambda: packer.control(run.names.bucket, work)
    run.agent_package = lambda: packer.agent(work)
    order.measure(run, order.FIRST)
