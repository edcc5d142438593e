"""Plays one promise round: twists, what is promised then, the fault, and what becomes of it."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from tools.lab.cluster.protocol import ClusterError
from tools.lab.cluster.real import RealCluster
from tools.lab.deployment import CLUSTER_ID, OVERLAY_IP, START_TIMEOUT_SECONDS
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.connectivity import NO_LAG
from tools.lab.emulator.world import World
from tools.lab.environment import ALERT_AGENT, Environment, install_agents, real_cluster
from tools.lab.limits import Allowance, Limit
from tools.lab.promises.draw import Kind, Plan
from tools.lab.promises.judge import Came, Promise
from tools.lab.promises.scene import GROUP, OTHER, PART, Scene
from tools.lab.promises.twists import TWISTS

TOKEN_MS = 1000
_HAS_ASKED = """
cd /run/eip-agent/scheduler || exit
epoch() { grep -o -m 1 ' epoch="[0-9]*"'; }
[ "$(epoch < cib.xml)" = "$(cibadmin --query --no-children | epoch)" ] &&
    [ -z "$(find . -newermt '2 seconds ago')" ]
"""
"""Whether the agent's copy of the CIB is the present configuration, and it is done with it."""
STAYS_SECONDS = 2.0
"""A node counts as serving once it has served for this long."""
NEVER_SECONDS = 20.0
"""How long a run watches for a failover that was predicted not to happen."""
WHOLE_SECONDS = 120.0
ROLE = (
    "acl role create eip-agent-role read xpath /cib write xpath /cib/configuration/constraints"
    " write xpath /cib/status"
)
"""As docs/nodes.md has it."""
_POLL_SECONDS = 0.3


class SpoiledError(Exception):
    """The cluster is not whole: it must be made anew."""


@dataclass(frozen=True)
class Lab:
    """A cluster for some rounds, and its CIB's configuration as it is without twists.

    `parts`: what is meant to run with the resource, such as the other one in its group.
    """

    kind: Kind
    cluster: RealCluster
    aws: AwsEmulator
    world: World
    configuration: str
    parts: tuple[str, ...] = ()

    def verb(self, verb: str, **request: object) -> dict[str, Any]:
        """What an operator's verb answers."""
        asked = {"action": verb, "cluster": CLUSTER_ID, **request}
        answer: dict[str, Any] = self.aws.invoke("Api", asked).result
        return answer

    def holder(self) -> str | None:
        """Who has the address at EC2."""
        return self.world.holder(self.kind.resource)

    def serves(self, node: str) -> bool:
        """Whether this node runs the resource, and what is meant to run with it, by the address."""
        if self.holder() != node:  # known for nothing, while Pacemaker takes a command
            return False
        view = self.cluster.view(node)
        parts = (self.kind.resource, *self.parts)
        return view is not None and all(node in view.started_on(part) for part in parts)


@contextlib.contextmanager
def lab_of(kind: Kind) -> Iterator[Lab]:
    """A fresh cluster of this kind, with the product installed."""
    made = real_cluster(
        kind.size,
        token_ms=TOKEN_MS,
        quorum=kind.quorum,
        resources=() if kind.overlay else (kind.resource,),
        overlays={kind.resource: OVERLAY_IP} if kind.overlay else None,
        layout=NO_LAG,
    )
    with made as place:
        install_agents(place, resources=kind.resource)
        _configure(place, kind)
        parts = (PART,) if kind.part else ()
        lab = Lab(kind, place.cluster, place.aws, place.world, "", parts)
        wait_whole(lab)
        command = ["cibadmin", "--query", "-o", "configuration"]
        configuration = place.cluster.run("n1", command).stdout
        yield dataclasses.replace(lab, configuration=configuration)


def _configure(place: Environment, kind: Kind) -> None:
    pcs = place.cluster.pcs
    pcs("n1", "alert", "create", "id=eip-agent", f"path={ALERT_AGENT}")
    eip = ("resource", "create", kind.resource, "ocf:eip-arbiter:eip")
    start = ("op", "start", f"timeout={START_TIMEOUT_SECONDS}s", "monitor", "interval=10s")
    pcs("n1", *eip, *start, "meta", "multiple-active=block")
    if kind.part:
        pcs("n1", "resource", "create", PART, "ocf:pacemaker:Dummy")
        order = (kind.resource, PART) if kind.part == "first" else (PART, kind.resource)
        pcs("n1", "resource", "group", "add", GROUP, *order)
    if kind.acls:
        pcs("n1", *ROLE.split())
        pcs("n1", "acl", "user", "create", "eip-agent", "eip-agent-role")
        pcs("n1", "acl", "enable")


def wait_whole(lab: Lab) -> str:
    """Waits until a cluster without twists is well, and gives its holder.

    Raises:
        SpoiledError: it does not become so.
    """
    deadline, said = time.monotonic() + WHOLE_SECONDS, "nobody has asked"
    while time.monotonic() < deadline:
        holder = lab.holder()
        if holder and lab.serves(holder):
            answer = lab.verb("doctor")
            said = str(answer["message"])
            if answer["outcome"] == "ok":
                return holder
        else:
            said = f"{holder} holds the address and does not serve"
        time.sleep(_POLL_SECONDS)
    raise SpoiledError(said)


def play(lab: Lab, plan: Plan) -> tuple[Promise, Came, list[Allowance]]:
    """One round on a cluster that is whole; afterwards it is whole again.

    Returns:
        The prediction, the result, and the allowances that the run waited for before it asked.

    Raises:
        SpoiledError: it was not whole to begin with, or has not become so.
    """
    holder = wait_whole(lab)
    try:
        with contextlib.ExitStack() as back:
            standbys = tuple(node for node in lab.cluster.nodes if node != holder)
            scene = Scene(
                lab.cluster,
                lab.world,
                lab.verb,
                lab.kind,
                holder,
                standbys,
                plan.chance,
                back,
            )
            back.callback(_put_back, lab, scene)
            for name in plan.twists:
                # Together and apart at once: Pacemaker itself then keeps changing its mind.
                if name != "another_with_it" or "never_with_another" not in plan.twists:
                    TWISTS[name](scene)
            has_no_agent = "agent_ended" in plan.twists
            wait = Allowance.STOPPED_AGENT if has_no_agent else Allowance.STALE_READINESS
            granted = [wait]
            time.sleep(wait.seconds)
            scene.follow(lab.holder())  # a constraint may have moved the service
            if _await_answers(lab, [scene.holder, *scene.up]):
                granted.append(Allowance.SLOW_SCHEDULER)
            meant = dataclasses.replace(lab, parts=_parts(lab, plan, scene.holder))
            promise = ask(meant, scene.holder, scene.up)
            came = _fail(meant, plan, scene, promise)
        wait_whole(lab)
    except (ClusterError, subprocess.SubprocessError, OSError, RuntimeError) as error:
        raise SpoiledError(f"{type(error).__name__}: {error}") from error
    return promise, came, granted


def _await_answers(lab: Lab, nodes: list[str]) -> bool:
    """Wait until each agent has run Pacemaker's scheduler, and return True if one had not yet."""
    deadline, has_waited = time.monotonic() + Allowance.SLOW_SCHEDULER.seconds, False
    for node in nodes:
        while time.monotonic() < deadline and lab.cluster.node(node).pids("eip-agent"):
            if lab.cluster.run(node, ["sh", "-c", _HAS_ASKED], check=False).returncode == 0:
                break
            has_waited = True
            time.sleep(1.0)
    return has_waited


def _parts(lab: Lab, plan: Plan, holder: str) -> tuple[str, ...]:
    """What is meant to run with the resource now."""
    parts = () if "disabled_part" in plan.twists else lab.parts
    view = lab.cluster.view(holder) if "another_with_it" in plan.twists else None
    return (*parts, OTHER) if view is not None and holder in view.started_on(OTHER) else parts


def ask(lab: Lab, holder: str, up: list[str]) -> Promise:
    """What the reconciler, `plan` and the doctors say now, and whether the service runs.

    `up`: the standbys; one of them is asked for its own doctor's word.
    """
    looked = lab.aws.invoke("Reconciler", {}).result
    (planned,) = lab.verb("plan", node=holder)["addresses"]
    doctor = lab.verb("doctor")
    levels = _doctored(lab, up[0]) if up else {}
    return Promise(
        holder=holder,
        serves=lab.serves(holder),
        not_ready=int(looked["not_ready"]),
        to=planned["to"],
        why_not=tuple(planned["reasons"]),
        plan=planned["message"],
        well=doctor["outcome"] == "ok",
        doctor=doctor["message"],
        asked=up[0] if up else "",
        failover=_worst(levels, f"Failover of {lab.kind.resource}"),
        failures=tuple(check for check, level in levels.items() if level == "failure"),
    )


def _worst(levels: dict[str, str], failover: str) -> str:
    """The worst level of what is said of a failover: by Pacemaker, and by the control plane."""
    said = [levels.get(check, "") for check in (failover, "Pause", "Tag nofailover", "Tags")]
    worst = next((level for level in ("failure", "warning", "ok") if level in said), "")
    # Beside another check that fails an ok is no promise.
    return "warning" if worst == "ok" and "failure" in levels.values() else worst


def _doctored(lab: Lab, node: str) -> dict[str, str]:
    """The level of each check of `eip-agent doctor` on a node; nothing where it cannot say."""
    said = lab.cluster.run(node, ["eip-agent", "doctor", "--json"], check=False).stdout
    try:
        findings = json.loads(said)["findings"]
    except ValueError:
        return {}
    return {finding["check"]: finding["level"] for finding in findings}


def _fail(lab: Lab, plan: Plan, scene: Scene, promise: Promise) -> Came:
    """The fault; waits for what was promised, or long enough to see that it does not come."""
    if not promise.serves:
        return Came(None, 0.0)
    began = time.monotonic()
    if plan.fault != "stop" or not _stops(lab, promise.holder):
        began = time.monotonic()
        lab.cluster.power_off(promise.holder)
        scene.back.callback(lab.cluster.power_on, promise.holder)
    else:
        scene.back.callback(lab.cluster.start, promise.holder)
    patience = NEVER_SECONDS if promise.not_ready else Limit.PREDICTED_FAILOVER.seconds
    since: float | None = None
    served: str | None = None
    while time.monotonic() < began + patience:
        now = next((node for node in scene.up if lab.serves(node)), None)
        if now is None or now != served:
            served, since = now, time.monotonic()
        elif since is not None and time.monotonic() - since > STAYS_SECONDS:
            return Came(now, round(since - began, 1))
        time.sleep(_POLL_SECONDS)
    return Came(None, round(time.monotonic() - began, 1))


def _stops(lab: Lab, node: str) -> bool:
    """Stops a node's cluster stack, if Pacemaker does not wait for what it may not stop."""
    try:
        lab.cluster.stop(node)
    except ClusterError:
        return False
    return True


def _put_back(lab: Lab, scene: Scene) -> None:
    """The configuration as it was, and no failure of a twist remembered. All nodes are there."""
    lab.cluster.wait_online()
    replace = ["cibadmin", "--replace", "-o", "configuration", "--xml-text", lab.configuration]
    lab.cluster.run(scene.holder, replace)
    lab.cluster.run(scene.holder, ["crm_resource", "--cleanup"], check=False)
