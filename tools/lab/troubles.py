"""`python -m tools.lab.troubles`: six troubles on a real cluster, as the person on call meets them.

It writes the table of docs/runbook.md. Nothing is hurried: the per-minute check runs each minute.
"""

from __future__ import annotations

import argparse
import shlex
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, cast

from tools.lab.cluster import sandbox
from tools.lab.cluster.protocol import ClusterError
from tools.lab.cluster.real import RealCluster
from tools.lab.deployment import CLUSTER_ID, ROOT, Deployment, get_status
from tools.lab.environment import Environment, install, real_cluster
from tools.lab.mailbox import Email, Mailbox, run_cli_process

PAGE, TABLE = ROOT / "docs/runbook.md", "| trouble |"
AWAY_FILE = "/run/eip-agent/away"
UNREACHABLE_COMMAND = f"sh -c 'echo \"$EIP_EVENT|$EIP_MESSAGE|$EIP_COMMAND\" > {AWAY_FILE}'"
MISSED_SECONDS, PATIENCE_SECONDS = 90, 300
OUTAGE_PREFIX, WARNING_MARKER, RESOLVED_PREFIX = "DOWN", " is at risk: ", "Resolved: "
"""The conventions for alert subjects. This module depends on no other wording."""
_PACEMAKER = "$(pidof pacemakerd pacemaker-controld)"


@dataclass
class OnCall:
    """What arrives when, and what the person does; seconds count from the fault."""

    site: Deployment
    mailbox: Mailbox
    beats: list[float]
    active: str
    standby: str
    began: float = field(default_factory=time.monotonic)
    arrived: list[str] = field(default_factory=list)
    steps: list[str] = field(default_factory=list)
    _mails: list[Email] = field(default_factory=list)
    _events: list[dict[str, Any]] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.site.aws.events.subscribe(lambda _, event: self._events.append(event))

    @property
    def cluster(self) -> RealCluster:
        """The site's, which is a real one here."""
        return cast("RealCluster", self.site.cluster)

    def arrives(self, how: str, sentence: str, at: float | None = None) -> None:
        """Notes a message; raises `ClusterError` if its first word is false."""
        seconds = (at or time.monotonic()) - self.began
        self.arrived.append(f"{seconds:.0f} s, {how}: {sentence}")
        print(f"  {self.arrived[-1]}", flush=True)
        is_served = self.site.probe_client() is not None
        if (sentence.startswith(OUTAGE_PREFIX) and is_served) or (
            WARNING_MARKER in sentence and not is_served
        ):
            raise ClusterError(f"false, the address is {'' if is_served else 'not '}served")

    def until(self, condition: Callable[[], object], what: str) -> None:
        """Waits, and reads the mails that come meanwhile."""

        def look() -> bool:
            for mail in self.mailbox.receive():
                if mail.subject.startswith("OK: "):  # A new alarm has had its first datapoint.
                    continue
                self._mails.append(mail)
                self.arrives("mail", mail.subject)
            time.sleep(0.3)
            return bool(condition())

        self.cluster.wait_until(look, what, PATIENCE_SECONDS)

    def wait_for_email(self, detail_type: str, **fields: str) -> Email:
        """Wait for an event with this type and these fields, and return the email about it."""

        def find_emails() -> list[Email]:
            # An email's subject is the beginning of its event's message.
            return [
                mail
                for event in list(self._events)
                if event["detail-type"] == detail_type and fields.items() <= event["detail"].items()
                for mail in self._mails
                if mail.subject and event["detail"]["message"].startswith(mail.subject)
            ]

        self.until(find_emails, f"an email for {detail_type} {fields}")
        return find_emails()[0]

    def paste(self, command: str, *more: str) -> str:
        """One step: a command as it was delivered; `more` answers its question."""
        self.steps.append(f"`{command.partition(' --stack')[0]}`")
        done = run_cli_process(self.site.aws, *shlex.split(command)[1:], *more)
        print(f"  $ {command}\n{done.stderr}{done.stdout}", flush=True)
        if done.returncode not in (0, 1):
            raise ClusterError(f"{command} ended with {done.returncode}")
        return done.stdout

    def do(self, step: str, action: Callable[[], object]) -> None:
        """One step that no command of ours can take."""
        self.steps.append(step)
        action()

    def on(self, node: str, script: str) -> str:
        """What a shell prints on a node."""
        return self.cluster.run(node, ["sh", "-c", script], check=False).stdout

    def calm(self) -> None:
        """Waits until all is well, and each alert is closed."""

        def is_calm() -> bool:
            subjects = [mail.subject for mail in self._mails]
            others = [subject for subject in subjects if not subject.startswith(RESOLVED_PREFIX)]
            opened = sum(s.startswith(OUTAGE_PREFIX) or WARNING_MARKER in s for s in others)
            is_closed = opened == len(subjects) - len(others)
            return (
                is_closed
                and get_status(self.site.aws)["state"] == "ok"
                and bool(self.site.probe_client())
            )

        self.until(is_calm, "all is well")


def split_brain(it: OnCall) -> None:
    """Split-brain."""
    it.cluster.partition(it.standby)
    it.paste(it.wait_for_email("Problem Opened", kind="split-brain").commands[0])
    it.do("repair the network", it.cluster.heal)


def holder_dead(it: OnCall) -> None:
    """The active node dies."""
    it.cluster.power_off(it.active)
    it.wait_for_email("Address Moved")
    it.paste(it.wait_for_email("Problem Opened", kind="node").commands[0])
    it.do(f"start {it.active}", lambda: it.cluster.power_on(it.active))


def banned_then_dead(it: OnCall) -> None:
    """The standby is banned, then the active node dies."""
    it.cluster.pcs(it.active, "resource", "ban", "eip", it.standby)
    it.cluster.power_off(it.active)
    it.began = time.monotonic()
    it.paste(it.wait_for_email("Problem Opened", kind="down").commands[0], "--yes")
    it.until(lambda: it.site.probe_client() == it.standby, "the command has ended the outage")
    it.do(f"start {it.active}", lambda: it.cluster.power_on(it.active))


def moved_by_hand(it: OnCall) -> None:
    """Somebody moves the address by hand."""
    it.site.world.associate(it.standby)
    it.wait_for_email("Address Moved", rule="R080")


def control_plane_away(it: OnCall) -> None:
    """The control plane is unreachable."""
    for service in ("dynamodb", "lambda", "events"):
        it.site.aws.faults.set("error", service=service, code="ServiceUnavailable", status=503)
    it.until(lambda: it.on(it.standby, f"cat {AWAY_FILE}"), "the node's command")
    _, sentence, command = it.on(it.standby, f"cat {AWAY_FILE}").strip().split("|")
    it.arrives("`unreachable_command`", sentence)
    it.do(f"`{command}`", lambda: print(it.on(it.standby, command)))
    it.until(lambda: time.monotonic() - it.beats[-1] >= MISSED_SECONDS, "no heartbeat")
    it.arrives("pager", f"No heartbeat for {MISSED_SECONDS} s.", it.beats[-1] + MISSED_SECONDS)
    it.arrived.sort(key=lambda line: int(line.split()[0]))
    it.site.aws.faults.clear()
    it.until(
        lambda: it.on(it.standby, f"cat {AWAY_FILE}").startswith("reachable|"),
        "the node reports that the arbiter is reachable",
    )


def order_not_followed(it: OnCall) -> None:
    """Pacemaker does not carry out a switchover."""
    it.on(it.standby, f"kill -STOP {_PACEMAKER}")
    order = ("switchover", CLUSTER_ID, "--to", it.standby, "--yes")
    ordered = run_cli_process(it.site.aws, *order, "--no-wait")
    if ordered.returncode:
        raise ClusterError(f"the switchover was not accepted: {ordered.stderr}")
    while (status := get_status(it.site.aws))["addresses"][0]["request"]:
        if [problem["kind"] for problem in status["problems"]] != ["failover-pending"]:
            raise ClusterError(f"a waiting switchover is told as: {status['problems']}")
        if not it.arrived:
            it.arrives("`list`", status["problems"][0]["message"])
        time.sleep(1.0)
    lines = it.site.aws.invoke("Api", {"action": "history", "cluster": CLUSTER_ID}).result[
        "entries"
    ]
    ended = next(line["facts"] for line in lines if "ended_request_id" in line["facts"])
    it.arrives("`switchover`", ended["reason"])
    it.do("repair Pacemaker", lambda: it.on(it.standby, f"kill -CONT {_PACEMAKER}"))
    it.cluster.node(it.standby).resume_wrappers()


SCENES = {
    scene.__name__: scene
    for scene in (
        split_brain,
        holder_dead,
        banned_then_dead,
        moved_by_hand,
        control_plane_away,
        order_not_followed,
    )
}


def play(place: Environment, names: list[str]) -> list[OnCall]:
    """Installs the agents and plays these scenes; raises `ClusterError` where one goes wrong."""
    site, beats, played = install(place, unreachable_command=UNREACHABLE_COMMAND), list[float](), []
    site.aws.events.subscribe(
        lambda _, event: (
            beats.append(time.monotonic()) if event["detail-type"] == "Heartbeat" else None
        )
    )
    site.cluster.wait_until(lambda: bool(site.probe_client()), "the first start", PATIENCE_SECONDS)
    for name in names:
        active = str(site.world.holder())
        (standby,) = set(site.cluster.nodes) - {active}
        OnCall(site, Mailbox(site.aws), beats, active, standby).calm()
        site.cluster.wait_until(lambda: bool(beats), "a heartbeat", PATIENCE_SECONDS)
        print(SCENES[name].__doc__, flush=True)
        played.append(OnCall(site, Mailbox(site.aws), beats, active, standby))
        SCENES[name](played[-1])
        played[-1].calm()
    return played


def main() -> int:
    """Plays the scenes; all six together rewrite the page."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=SCENES, action="append")
    names = parser.parse_args().only or list(SCENES)
    sandbox.ensure_inside()
    with real_cluster() as place:
        played = play(place, names)
    rows = [
        f"| {SCENES[name].__doc__} | {'<br>'.join(it.arrived)} "
        f"| {'<br>'.join(it.steps) or 'none'} |"
        for name, it in zip(names, played, strict=True)
    ]
    head = f"{TABLE} what arrives, and its first sentence | steps until calm |\n|---|---|---|"
    table = "\n".join([head, *rows]) + "\n"
    print(table)
    if names == list(SCENES):
        PAGE.write_text(PAGE.read_text().partition(TABLE)[0] + table)
    return 0


if __name__ == "__main__":
    sys.exit(main())
