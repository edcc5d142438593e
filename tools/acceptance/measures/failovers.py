"""The three ways by which the service changes its node, each from a cluster that is well."""

from __future__ import annotations

import math
import re
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any

from tools.acceptance import judge
from tools.acceptance.measures import addresses, routes
from tools.acceptance.on_node import commands
from tools.acceptance.outside import Answer, asking
from tools.acceptance.rows import Row, failed
from tools.acceptance.run import RESOURCE, Run, addresses_in, serves
from tools.acceptance.waiting import AcceptanceError, NeedsError

_FAILURE = re.compile(r"<failure [^>]*>")
_OPERATION, _NODE = re.compile(r'op_key="([^"]*)"'), re.compile(r'node="([^"]*)"')


def order(run: Run) -> list[Row]:
    """The operator's `failover`."""

    def act(_holder: str, standby: str) -> float:
        began = time.time()
        asked = {"by": "acceptance", "reason": "acceptance run"}
        run.operate("failover", resource=RESOURCE, target=standby, **asked)
        return began

    return _failover(run, "order", act)


def switchover(run: Run) -> list[Row]:
    """Pacemaker is told to move the resource, and the address follows."""

    def act(holder: str, standby: str) -> float:
        return _soon(run, holder, commands.move(RESOURCE, standby))

    return _failover(run, "switchover", act, then=commands.clear(RESOURCE))


def power_loss(run: Run) -> list[Row]:
    """The holder's kernel starts anew without a word."""
    return _failover(run, "power_loss", lambda holder, _: _soon(run, holder, commands.POWER_LOSS))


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


def _failover(run: Run, row_id: str, act: Callable[[str, str], float], then: str = "") -> list[Row]:
    """Waits until all is well, acts, and waits until the service runs on the other node.

    `act` takes the holder and the standby, and tells when its act is done. `then`: a command for
    the new holder, without which the former one could not take over again.
    """
    _need_well(run, row_id)
    holder, standby = run.holder()
    before = addresses_in(run.operate("status"))[RESOURCE]
    address, instance = (
        run.stacks.outputs(run.names.classic)["PublicAddress"],
        run.instances()[standby],
    )
    run.say(f"{row_id}: from {holder} to {standby}")
    with asking(run.account.outside, address) as answers:
        deaf = _deaf(run, answers)
        began = act(holder, standby)
        served = run.pace.until(
            lambda: time.time() if _serves(run, standby) else None,
            f"the service and its addresses are on {standby}",
            run.pace.failover,
            every=min(1.0, run.pace.look),
        )
        if not deaf:
            run.pace.within(lambda: answers[-1].node == standby, run.pace.client, run.pace.look)
            run.sleep(run.pace.lead)  # the first page need not be the end of the gap
    client_row = f"{row_id}_client"
    client = (
        failed(client_row, deaf)
        if deaf
        else judge.gap(client_row, answers, standby, began, time.time() - began)
    )
    granted = _granted(run, before["term"])
    astray = routes.astray(run, run.interface(instance))
    if then:
        run.nodes.run(instance, then)
    trouble, helped = run.get_well(run.pace.ready)
    banned = _banned(run, instance) if run.has("commands") else []
    row = judge.moved(row_id, granted - began if granted else None, served - began, banned, astray)
    if trouble:
        run.ill_since = row_id if run.trouble() else ""
        measured = f"{row.measured}; afterwards: {trouble} The run {helped}."
        row = replace(row, measured=measured, verdict="otherwise")
    return [row, client]


def _serves(run: Run, node: str) -> bool:
    """One `status` that fails says nothing of the failover."""
    try:
        return serves(run.operate("status"), node)
    except AcceptanceError:
        return False


def _need_well(run: Run, row_id: str) -> None:
    """Goes on only with a healthy cluster, which is not waited for in vain twice.

    Raises:
        AcceptanceError: It is not healthy.
    """
    if not run.ill_since:
        run.get_well(run.pace.ready)
    if not run.pace.within(lambda: not run.trouble(), run.pace.lead):
        if run.ill_since:
            raise NeedsError(run.ill_since)
        run.ill_since = row_id
        raise AcceptanceError(f"the cluster was not healthy before: {run.trouble()}")
    run.ill_since = ""


def _deaf(run: Run, answers: Sequence[Answer]) -> str:
    """Why the client cannot see this failover; empty where it gets the page."""
    try:
        addresses.need_client(run)
        run.pace.until(answers.__len__, "this machine gets the page", run.pace.client, 0.05)
    except AcceptanceError as error:
        return str(error)
    return ""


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
    lines: list[dict[str, Any]] = run.operate("history")["entries"]
    later = [line for line in lines if line["resource"] == RESOURCE and line["term"] > term]
    told = [datetime.fromisoformat(line["at"]).timestamp() for line in later]
    return min(told) if told else None
