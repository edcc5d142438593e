"""The scenes and what is expected of each, in chains that begin and end with a calm cluster.

`two_node` is there to compare with: it only has to serve again, and to show its two copies.
A fixed time is waited only where the expectation is that nothing happens.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from tools.lab.cluster.protocol import ClusterError
from tools.lab.deployment import ROOT
from tools.lab.environment import LINK_SETTLE_SECONDS, start_agent
from tools.lab.quorum_device import CLONE, DB, STANDALONE_DB, read_service_history
from tools.lab.vote.stage import Result, Stage

POWER_LOSS, SERVED = "power loss of the active node", "seconds until the other node serves"
LOSER_SECONDS = 3.0
"""What a loser may take to learn of it, elect itself, plan, and stop a service in half a second."""
_WATCH_SECONDS = 5.0
"""After Corosync has noticed: longer than the 3 s of silence after which a holder loses."""
_SYNC_SECONDS, _PAST_THE_LEASE_SECONDS = 3.0, 25.0
_TWO, _STOPS = "seconds with two copies", "stops of healthy services"
_NOTICED = "Members[1]"
_MOMENTS = ("", "A processor failed", "A new membership")
"""Which is the worst is not known, so the rounds take turns: the cut, and two lines of Corosync."""


def _watch(s: Stage, *nodes: str) -> None:
    s.wait(lambda: all(s.logged(node, _NOTICED) for node in nodes), "Corosync notices")
    time.sleep(_WATCH_SECONDS)


def _copies(s: Stage, at_most: float | None, service: str = DB) -> None:
    s.note(_TWO, s.two_copies(service), at_most if s.has_vote else None)
    s.note("copies at the end", len(s.runs(service)))


def cut(s: Stage, _number: int) -> None:
    """The ring is cut while both reach AWS, and heals. One cut serves both databases' rows."""
    never = 0 if s.has_vote else None
    s.begin("link cut")
    s.cluster.partition(s.standby)
    _watch(s, s.active, s.standby)
    if s.has_vote:
        s.wait(lambda: s.has_all(s.active), "the holder runs everything, the other node nothing")
    else:  # which shows that the lab can see two copies
        s.wait(lambda: s.two_copies(STANDALONE_DB), "two copies of the database without an address")
    _copies(s, 0)
    s.note(_STOPS, s.stops(s.active, DB, CLONE, STANDALONE_DB), never)
    s.scene = "link cut, a database without an address on the standby"
    _copies(s, LOSER_SECONDS, STANDALONE_DB)
    s.begin("heal of the link cut")
    was_active = s.active
    s.calm()
    s.note(_TWO, s.two_copies(), never)
    s.note(_STOPS, s.stops(was_active, DB, CLONE), never)


def power(s: Stage, _number: int) -> None:
    """The active node loses its power, and EC2 says nothing of it."""
    time.sleep(max(0.0, s.linked_at + LINK_SETTLE_SECONDS - time.monotonic()))
    s.begin(POWER_LOSS)
    s.cluster.power_off(s.active)
    s.note(SERVED, s.wait(lambda: s.serves(s.standby), "the other node serves"))
    s.note(_STOPS, s.stops(s.standby, DB, CLONE, STANDALONE_DB), 0 if s.column != "stop" else None)


def isolated(s: Stage, _number: int) -> None:
    """Nobody can say no to the active node: with `freeze` its copy runs on until the heal."""
    s.begin("the active node loses ring and AWS")
    s.cluster.block_aws(s.active, "blackhole")
    s.cluster.partition(s.active)
    s.note(SERVED, s.wait(lambda: s.serves(s.standby), "the other node serves"))
    time.sleep(_WATCH_SECONDS)
    if s.column == "stop":
        s.wait(lambda: s.has_all(s.standby), "the node that is cut off stops everything")
    _copies(s, LOSER_SECONDS if s.column == "stop" else None)


def away_cut(s: Stage, _number: int) -> None:
    """Nobody gets the vote; then the holder does."""
    frozen = 0 if s.column == "freeze" else None
    s.begin("arbiter away, then a link cut")
    s.arbiter(away=True)
    s.cluster.partition(s.standby)
    _watch(s, s.active, s.standby)
    if s.column == "stop":
        s.wait(
            lambda: not any(map(s.runs, (DB, STANDALONE_DB, CLONE))), "both halves stop everything"
        )
    _copies(s, 0)
    s.note(_STOPS, sum(s.stops(node, DB, CLONE, STANDALONE_DB) for node in s.cluster.nodes), frozen)
    s.begin("arbiter back, link still cut")
    s.arbiter(away=False)
    if s.has_vote:
        s.wait(lambda: s.has_all(s.active), "the holder runs everything, the other node nothing")
    time.sleep(_WATCH_SECONDS)
    _copies(s, 0)
    s.note(_STOPS, s.stops(s.active, DB, CLONE), frozen)


def away_power(s: Stage, _number: int) -> None:
    """The price of the vote: nobody takes over until the arbiter is back."""
    s.begin("arbiter away, then power loss of the active node")
    s.arbiter(away=True)
    s.cluster.power_off(s.active)
    _watch(s, s.standby)
    s.note("copies at the end", len(s.runs(DB)), 0 if s.has_vote else None)
    s.note(
        _STOPS, s.stops(s.standby, DB, CLONE, STANDALONE_DB), 0 if s.column == "freeze" else None
    )
    s.begin("arbiter back, the active node still dead")
    s.arbiter(away=False)
    s.note(SERVED, s.wait(lambda: s.serves(s.standby), "the other node serves"))


def alone(s: Stage, _number: int) -> None:
    """The standby dies, EC2 calls it off, AWS goes; then both boot without it."""
    aws, peer = s.place.aws, s.place.world.nodes[s.standby].instance_id
    s.begin("power loss of the standby")
    s.cluster.power_off(s.standby)
    s.wait(lambda: s.has_all(s.active), "the survivor runs everything")
    s.note(_STOPS, s.stops(s.active, DB, CLONE, STANDALONE_DB), 0)
    s.begin("EC2 calls the standby off, then the arbiter is away for 25 s")
    aws.set_instance_state(peer, "stopped")
    if s.has_vote:
        kept = s.wait(
            lambda: s.logged(s.active, "arbiter_response=kept"), "the survivor may keep the vote"
        )
        s.note("seconds until the vote is kept", kept)
        time.sleep(_SYNC_SECONDS)  # the survivor confirms it with its next report
    s.arbiter(away=True)
    time.sleep(_PAST_THE_LEASE_SECONDS)
    s.note(_STOPS, s.stops(s.active, DB, CLONE, STANDALONE_DB), 0)
    s.note("nodes without quorum", not re.search(r"Quorate: +Yes", s.votes(s.active)), 0)
    s.cluster.power_off(s.active)
    aws.set_instance_state(peer, "running")
    s.begin("both boot without AWS")
    with ThreadPoolExecutor() as pool:
        list(pool.map(s.cluster.power_on, s.cluster.nodes))
    s.note("seconds until the database runs", s.wait(lambda: s.runs(DB), "the database runs"))
    time.sleep(_SYNC_SECONDS)
    # Not judged: Pacemaker may queue the clone behind the address, whose start waits for AWS.
    s.note("copies of the clone", len(s.runs(CLONE)))
    s.note(_TWO, s.two_copies(), 0)


def agent_fails(s: Stage, number: int, *, hangs: bool) -> None:
    """The active node's agent fails in a cut; the lab starts it again when systemd would."""
    node, moment = s.cluster.node(s.active), _MOMENTS[number % len(_MOMENTS)]
    out = _of_unit("RestartSec") + (_of_unit("WatchdogSec") if hangs else 0)
    agents = node.pids("eip-agent")
    s.begin(f"link cut, the active node's agent {'hangs' if hangs else 'is killed'}")
    s.cluster.partition(s.standby)
    s.wait(lambda: s.logged(s.active, moment), f"Corosync says: {moment}", 0.005)
    for pid in agents:
        os.kill(pid, signal.SIGSTOP if hangs else signal.SIGKILL)
    time.sleep(out)
    for pid in set(agents) & set(node.pids("eip-agent")):
        os.kill(pid, signal.SIGKILL)
    node.resume_wrappers()
    start_agent(s.cluster, s.active)
    back = s.wait(lambda: s.logged(s.active, "The agent is ready"), "the agent is back")
    _watch(s, s.active, s.standby)
    if s.has_vote:
        s.wait(lambda: any(map(s.has_all, s.cluster.nodes)), "one node runs everything")
    # A frozen node stops nothing until its agent is back and has been refused the vote.
    _copies(s, LOSER_SECONDS + (back if s.column == "freeze" else _SYNC_SECONDS))
    record = read_service_history(s.cluster, DB, s.began)
    s.note("stops of the database", len(record.stops))
    if record.starts:
        s.note("seconds until a start, where there is one", record.starts[0][0] - s.began)


def _of_unit(setting: str) -> int:
    unit = (ROOT / "node_agent/systemd/eip-agent.service").read_text()
    return int(re.findall(rf"^{setting}=([0-9]+)s$", unit, re.MULTILINE)[0])


CHAINS: dict[str, Callable[[Stage, int], None]] = {
    "cut": cut,
    "power": power,
    "alone": alone,
    "isolated": isolated,
    "away-cut": away_cut,
    "away-power": away_power,
    "killed": partial(agent_fails, hangs=False),
    "hung": partial(agent_fails, hangs=True),
}


def play(stage: Stage, chain: str, number: int = 0) -> Result:
    """Plays a chain of a round. A cluster that does not become calm again is a miss too."""
    stage.result = Result()
    try:
        stage.calm()
        CHAINS[chain](stage, number)
        stage.calm()
    except (ClusterError, OSError, subprocess.TimeoutExpired) as error:
        stage.result.missed.append(f"{stage.scene}: {error}")
    return stage.result
