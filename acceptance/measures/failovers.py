"""The three ways by which the service changes its node, each from a cluster that is well."""

from __future__ import annotations

import math
import re
import time
from collections.abc import Callable
from datetime import datetime
from typing import Any

from acceptance import judge
from acceptance.measures import routes
from acceptance.on_node import commands
from acceptance.rows import Row
from acceptance.run import RESOURCE, Run, addresses_in, serves
from acceptance.waiting import AcceptanceError

_FAILURE = re.compile(r"<failure [^>]*>")
_OPERATION, _NODE = re.compile(r'op_key="([^"]*)"'), re.compile(r'node="([^"]*)"')


def order(run: Run) -> list[Row]:
    """The operator's `failover`."""

    def act(_holder: str, standby: str) -> float:
        began = time.time()
        asked = {"by": "acceptance", "reason": "acceptance run"}
        run.operate("failover", resource=RESOURCE, target=standby, **asked)
        return began

    return [_failover(run, "order", act)]


def switchover(run: Run) -> list[Row]:
    """Pacemaker is told to move the resource, and the address follows."""

    def act(holder: str, standby: str) -> float:
        return _soon(run, holder, commands.move(RESOURCE, standby))

    return [_failover(run, "switchover", act, then=commands.clear(RESOURCE))]


def power_loss(run: Run) -> list[Row]:
    """The holder's kernel starts anew without a word."""
    return [_failover(run, "power_loss", lambda holder, _: _soon(run, holder, commands.POWER_LOSS))]


def _soon(run: Run, node: str, command: str) -> float:
    """When the node carries out a command that it has for a moment later."""
    return moment_in(run.nodes.run(run.instances()[node], command)) + commands.SOON_SECONDS


def moment_in(printed: str) -> float:
    """The time that a node has printed.

    Raises:
        AcceptanceError: It is none.
    """
    try:
        moment = float(printed)
    except ValueError:
        moment = math.nan
    if not math.isfinite(moment):
        raise AcceptanceError(f"the node does not tell its time, but {printed!r}")
    return moment


def _failover(run: Run, row_id: str, act: Callable[[str, str], float], then: str = "") -> Row:
    """Waits until all is well, acts, and waits until the service runs on the other node.

    `act` takes the holder and the standby, and tells when its act is done. `then`: a command for
    the new holder, without which the former one could not take over again.
    """
    run.say("waiting until the product is well")
    run.await_well()
    holder, standby = run.holder()
    before = addresses_in(run.operate("status"))[RESOURCE]
    run.say(f"{row_id}: from {holder} to {standby}")
    began = act(holder, standby)
    served = run.pace.until(
        lambda: time.time() if serves(run.operate("status"), standby) else None,
        f"the service and its addresses are on {standby}",
        run.pace.failover,
        every=min(1.0, run.pace.look),
    )
    granted = _granted(run, before["term"])
    instance = run.instances()[standby]
    astray = routes.astray(run, run.interface(instance))
    if then:
        run.nodes.run(instance, then)
    run.await_well()
    banned, grant = _banned(run, instance), granted - began if granted else None
    return judge.moved(row_id, grant, served - began, banned, astray)


def _banned(run: Run, instance: str) -> list[str]:
    """The failures that Pacemaker still remembers once the agents had their time to clean up."""
    deadline = time.monotonic() + run.pace.message
    while True:
        shown = run.nodes.run(instance, commands.LIST_CLUSTER)
        failures = failures_in(shown)
        if not failures or time.monotonic() > deadline:
            return failures
        run.sleep(run.pace.poll)


def failures_in(crm_mon: str) -> list[str]:
    """The failed operations in what `crm_mon --output-as=xml` prints."""
    return [
        f"{' '.join(_OPERATION.findall(tag))} on {' '.join(_NODE.findall(tag))}"
        for tag in _FAILURE.findall(crm_mon)
    ]


def _granted(run: Run, term: int) -> float | None:
    """When the Elastic IP's first term after this one began, by the arbiter's clock."""
    lines: list[dict[str, Any]] = run.operate("history")["lines"]
    later = [line for line in lines if line["resource"] == RESOURCE and line["term"] > term]
    told = [datetime.fromisoformat(line["at"]).timestamp() for line in later]
    return min(told) if told else None
