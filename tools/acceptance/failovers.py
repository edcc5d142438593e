"""The checks that measure a failover, as a client outside AWS sees it."""

from __future__ import annotations

import contextlib
import itertools
import time
from collections.abc import Callable, Sequence

from tools.acceptance.errors import AcceptanceError, CheckFailedError
from tools.acceptance.run import RESOURCE, Node, Run
from tools.acceptance.web_client import Response

MAX_DOWNTIME_SECONDS = 45.0
"""About 15 s to detect a power loss, plus the slowest `AssociateAddress` call (10 s) and the
longest delay of the traffic (20 s) that docs/internals/aws-assumptions.md expects."""
POWER_LOSS = "(sleep 5; echo b > /proc/sysrq-trigger) > /dev/null 2>&1 < /dev/null &"
"""Reboots without stopping any service, and EC2 sees no state change. The delay lets SSM Agent
report that the command has finished."""
STOP_PACEMAKER = "systemctl stop pacemaker"
START_PACEMAKER = "systemctl start pacemaker"


def measure_switchover(run: Run) -> str:
    """Request a switchover from the arbiter's API, as `eip-arbiter switchover` does."""

    def switch_over(active: Node, standby: Node) -> None:
        response = run.call_api(
            "switchover", resource=RESOURCE, active_node=active.name, target=standby.name
        )
        if response["outcome"] not in {"moved", "accepted"}:
            raise CheckFailedError(f"The switchover failed: {response['message']}")

    return _measure_failover(run, switch_over)


def measure_power_loss(run: Run) -> str:
    """Reset the active node without a shutdown."""

    def reset(active: Node, _standby: Node) -> None:
        run.nodes.run(active.instance, POWER_LOSS)

    return _measure_failover(run, reset)


def measure_fallback(run: Run) -> str:
    """Stop Pacemaker on the active node while the arbiter is down, so that a node moves the IP."""
    with contextlib.ExitStack() as restore:

        def stop_arbiter_and_pacemaker(active: Node, _standby: Node) -> None:
            restore.enter_context(run.throttle_arbiter())
            time.sleep(run.timing.settle_seconds)  # Running invocations must end first.
            restore.callback(run.nodes.run, active.instance, START_PACEMAKER)
            run.nodes.run(active.instance, STOP_PACEMAKER)

        return f"without the arbiter, {_measure_failover(run, stop_arbiter_and_pacemaker)}"


def evaluate_responses(responses: Sequence[Response], target: str, ended_at: float) -> str:
    """Describe the longest gap between the responses, which lasted until `ended_at`.

    Raises:
        CheckFailedError: The last response is not from the node `target`, or a gap is too long.
    """
    ordered = sorted(responses, key=lambda response: response.at)
    if ordered[-1].node != target:
        raise CheckFailedError(f"The last response came from {ordered[-1].node}, not from {target}")
    times = [*(response.at for response in ordered), ended_at]
    downtime = max(later - earlier for earlier, later in itertools.pairwise(times))
    message = f"the client's downtime was {downtime:.1f} s"
    if downtime > MAX_DOWNTIME_SECONDS:
        raise CheckFailedError(f"{message}, but the limit is {MAX_DOWNTIME_SECONDS:.0f} s")
    return message


def _measure_failover(run: Run, trigger: Callable[[Node, Node], None]) -> str:
    """Call `trigger` with the active and the standby node, while a client requests the page."""
    active, standby = run.wait_for_active_and_standby()
    with run.web_client.poll_page(run.get_public_address()) as responses:
        time.sleep(run.timing.settle_seconds)
        if not responses:
            raise AcceptanceError("The web page stopped responding before the failover")
        trigger(active, standby)
        run.timing.poll(lambda: responses[-1].node == standby.name)
        time.sleep(run.timing.settle_seconds)  # More downtime may follow the first response.
        ended_at = time.monotonic()
    return evaluate_responses(responses, standby.name, ended_at)
