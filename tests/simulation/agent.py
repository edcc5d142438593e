"""The shipped agent's parts wired together as `eip_agent.agent` does, on a modelled node.

Modelled here are the ways to AWS, the metadata service, the disk and the local socket. What
watches, judges, reports, answers and follows up is shipped code.
"""

from __future__ import annotations

import dataclasses
import types
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from eip_agent.answer.operations import Operations
from eip_agent.calls.channel import ExchangeError
from eip_agent.calls.commands import ATTEMPT_SECONDS
from eip_agent.conclude.verdicts import taken_away
from eip_agent.conclude.view import SETTLED_STATES
from eip_agent.followup.clean_up import CleanUp
from eip_agent.followup.losses import Losses
from eip_agent.followup.orders import Orders
from eip_agent.observe.corosync import NoReadingError
from eip_agent.observe.watchers import Watchers
from eip_agent.remember.board import Board
from eip_agent.remember.sight import NEVER, Chance, Word
from eip_agent.report.introduction import Introduction
from eip_agent.report.publisher import Publisher
from eip_agent.report.reporter import Reporter
from eip_agent.settings import Settings
from eip_contract.report import NodeReport
from eip_contract.state_item import ClusterStatus

from simulation import clock
from simulation.clock import Event, Process

if TYPE_CHECKING:
    from simulation.node import Node

_FOLLOW_UP_SECONDS = 1.0


class MemoryWords:
    """Stands in for `eip_agent.remember.memory.Words`: only a reboot empties it."""

    def __init__(self, node: Node) -> None:
        self._node = node

    def load(self, now: float) -> dict[str, Word]:
        """As the shipped one does."""
        return {
            name: dataclasses.replace(w, at=now, claim=(0, 0), granted_at=NEVER)
            for name, w in self._node.words.items()
            if w.state in ("started", "stopped")
        }

    def save(self, words: dict[str, Word]) -> None:
        """Remembers the words."""
        self._node.words = dict(words)

    def has_note(self, kind: str, resource: str) -> bool:
        """Whether there is such a note."""
        return f"{kind}.{resource}" in self._node.resource_agent.files

    def leave_note(self, kind: str, resource: str) -> None:
        """Leaves a note."""
        self._node.resource_agent.files[f"{kind}.{resource}"] = ("", 0.0)

    def drop_note(self, kind: str, resource: str) -> bool:
        """Removes a note and tells whether there was one."""
        return self._node.resource_agent.files.pop(f"{kind}.{resource}", None) is not None


class AgentProcess:
    """One life of a node's agent."""

    def __init__(self, node: Node) -> None:
        # As the shipped agent, which needs the metadata service to start, and takes its clock.
        node.incarnation = int(node.loop.now + clock.EPOCH_SECONDS)
        self.node, self.loop = node, node.loop
        self.process = Process(f"{node.key} agent {node.incarnation}", node.clock_offset)
        self.waiting: list[Callable[[str], None]] = []
        self.settings = Settings(
            cluster_id=node.cluster_id,
            bus="bus",
            table="table",
            resources=node.watched,
            node_name=node.said_name,
            calm_seconds=node.region.calm_seconds,
            crm_mon=f"crm_mon {node.key}",
            corosync_quorumtool=f"corosync-quorumtool {node.key}",
            cibadmin=f"cibadmin {node.key}",
        )
        self._serving = self._heard = False

    def start(self) -> None:
        """The agent's start, as systemd sees it."""
        self.loop.spawn(self._start, self.process)

    def _start(self) -> None:
        node, settings = self.node, self.settings
        say = node.say
        words = MemoryWords(node)
        board = self.board = Board(node.said_name, node.instance_id, words, say)  # type: ignore[arg-type]
        # No rule may rest on what the scheduler would do: here it is right, wrong or not known.
        # As `eip_agent.remember.last_known`, which a boot does not empty either.
        board.know(status=node.last_known)
        second = Publisher(self._call, board.calling) if node.region.has_url else None
        publisher = self.publisher = Publisher(self._put, board.publishing, second)
        self.clean_up = CleanUp(
            board.words, settings.resources, self._crm_resource, say, self._monotonic()
        )
        self.introduction = Introduction(settings, self._attrd_updater, lambda _: "", say)
        self.losses = Losses(self._crm_resource, say)
        self.orders = Orders(self._crm_resource, node.crm_attribute, say)
        self.reporter = Reporter(
            board,
            settings,
            identity=types.SimpleNamespace(availability_zone=node.zone),  # type: ignore[arg-type]
            incarnation=node.incarnation,
            publisher=publisher,
            orders=self.orders,
            say=say,
        )
        sources = (self, self, types.SimpleNamespace(refresh=lambda: None), self)
        watchers = self.watchers = Watchers(board, settings, sources, say)  # type: ignore[arg-type]
        self.operations = Operations(
            board,
            settings,
            reporter=self.reporter,
            publisher=publisher,
            clean_up=self.clean_up,
            health=types.SimpleNamespace(failing=[]),  # type: ignore[arg-type]
            say=say,
        )
        watchers.watch_links()
        watchers.observe()
        watchers.watch_links()
        watchers.read_status()
        self._serving = True
        self.links_wake = Event()
        for way in (publisher, second):
            if way is not None:
                self.loop.spawn(way.run, self.process)
        self.loop.spawn(self._beat, self.process)
        for step, wake in (
            (watchers.observe, board.observer_wake),
            (self._watch_links, self.links_wake),
            (watchers.read_status, board.status_wake),
            (watchers.ask_metadata, board.metadata_wake),
            (self._follow_up, board.order_wake),
        ):
            self.loop.spawn(lambda s=step, w=wake: _repeat(s, w), self.process)  # type: ignore[misc]

    def end(self, *, cleanly: bool) -> None:
        """The process ends; whoever waits for it hears the connection close."""
        self.node.last_known = self.status or self.node.last_known
        if cleanly and self._serving and not self.process.frozen:
            report = self.reporter._draft(self.board.sight())  # noqa: SLF001 - as shut_down does
            self._try_put(report)
        self._serving = False
        self.process.kill()
        for answer in self.waiting[:]:
            answer("")

    def push(self) -> None:
        """Pacemaker's alert agent tells the agent to look."""
        if self._serving:
            self.loop.at(0.02, self.board.observer_wake.set, self.process)

    def links_changed(self) -> None:
        """Where the shipped agent polls every 250 ms, the model polls when there is news."""
        if self._serving:
            delay = 0.25 - (self.loop.now + self.node.number * 0.07) % 0.25
            self.loop.at(delay, self.links_wake.set, self.process)

    def handle(self, request: Mapping[str, Any], alive: Callable[[], bool]) -> Mapping[str, Any]:
        """One request over the socket."""
        return self.operations.handle(request, alive)

    @property
    def last_report(self) -> NodeReport | None:
        """What it reported last."""
        return self.reporter.last if self._serving else None

    @property
    def status(self) -> ClusterStatus | None:
        """The state as it has read it last; None before it did."""
        return self.board.glance().status if self._serving else None

    @property
    def serves(self) -> bool:
        """Whether the socket is there."""
        return self._serving

    def _beat(self) -> None:
        known, due = None, 0.0
        while True:
            # A pulse without news that is not due does nothing: it is left out, as it is costly.
            if self._facts() != known or self.loop.now >= due:
                due = self.loop.now + max(0.001, self.reporter.pulse())
                known = self._facts()
            self.board.wait(due - self.loop.now)

    def _facts(self) -> object:
        """All that a report tells of what the board knows; none while time alone is news."""
        s = self.board.glance()
        if s.contradicted_since:
            return object()
        addresses = s.status.addresses if s.status else None
        trouble = bool(self.board.publish_trouble)
        return (
            s.words,
            s.links,
            addresses,
            s.public_ips,
            s.quorum_mode,
            trouble,
            self.orders.progress,
            s.pacemaker,
            s.tolerated,
            s.chances,
            s.last_roles,
            s.ever_seen,
            s.owed,
            s.peers,
            s.links_unread,
            bool(self.board.looking.trouble),
        )

    def _watch_links(self) -> float:
        self.watchers.watch_links()
        return 3600.0

    def _follow_up(self) -> float:
        owed = frozenset(self.clean_up.resources)
        if owed != self.board.glance().owed:
            self.board.know(owed=owed)
        ordered = bool(self.board.glance().orders)
        self.introduction.step(self.board.sight())
        self._ask_about_health()
        self._ask_the_scheduler()
        if owed or ordered or self.orders.progress or self._lost() or self._noted():
            s = self.board.sight()
            self.clean_up.step(s)
            self.losses.step(s)
            if self.orders.step(s, self._aws_ms()):
                self.board.know()
        return self.settings.claim_seconds if ordered else _FOLLOW_UP_SECONDS

    def _ask_the_scheduler(self) -> None:
        """As the shipped outlook: after each look, unless Pacemaker acts or a start waits."""
        s, node = self.board.glance(), self.node
        acts = s.pacemaker.under_way or self.board.cadence_seconds < self.settings.alert_seconds
        if s.chances_at < s.pacemaker_at and s.pacemaker.state in SETTLED_STATES and not acts:
            chances = {name: Chance(node.could_run(name)) for name in self.settings.resources}
            self.board.know(chances=chances, chances_at=self._monotonic(), corosync_cluster="ha")

    def _ask_about_health(self) -> None:
        """As the shipped outlook, which has Pacemaker's scheduler say whether it matters."""
        s, configuration = self.board.glance(), self.node.cluster.configuration
        tolerated = s.pacemaker.failing if configuration.runs_red else ()
        if tolerated != s.tolerated:
            self.board.know(tolerated=tolerated)

    def _noted(self) -> bool:
        """Whether the resource agent left a note of a failure."""
        files = self.node.resource_agent.files
        return any(f"failed.{resource}" in files for resource in self.settings.resources)

    def _lost(self) -> bool:
        """Whether `Losses.step` may have anything to do."""
        s = self.board._sight  # noqa: SLF001 - without the cost of a whole sight
        return any(taken_away(s, resource) for resource in s.words)

    # What the shipped parts ask for: AWS, the metadata service, Corosync, crm_resource.

    def _monotonic(self) -> float:
        return float(clock.time.monotonic())

    def _aws_ms(self) -> int:
        """Stands in for `eip_agent.calls.aws.Clock`: the node's own until the table answers."""
        true_ms = int((self.loop.now + clock.EPOCH_SECONDS) * 1000)
        return true_ms if self._heard else self.node.wall_ms()

    def _reach_aws(self) -> None:
        loop, node = self.loop, self.node
        loop.sleep(node.rng.uniform(0.005, 0.03))
        if node.aws_cut:
            loop.sleep(0.5 if node.rng.random() < 0.5 else 2.0)
            raise ExchangeError("connect", "events.example took no connection")

    def _try_put(self, report: NodeReport) -> None:
        if not self.node.aws_cut:
            self.node.region.report(report)

    def _put(self, report: NodeReport) -> None:
        self._reach_aws()
        if self.node.region.weather.strikes("publish_error"):
            raise ExchangeError("throttled", "events.example")
        self.node.region.report(report)

    def _call(self, report: NodeReport) -> None:
        """Stands in for `eip_agent.agent.Agent._call_function`."""
        began, heard, answers = self._monotonic(), Event(), list[ClusterStatus | None]()
        self._reach_aws()
        if self.node.region.weather.strikes("url_error"):
            raise ExchangeError("throttled", "the function's URL")

        def answered(status: ClusterStatus | None) -> None:
            answers.append(status)
            heard.set()

        self.node.region.called_by(report, answered)
        if not heard.wait(self.settings.read_seconds):
            raise ExchangeError("timeout", "the function's URL")
        if answers[0] is None:
            raise ExchangeError("http", "the function's URL")
        self.watchers.state.take_answer(answers[0], began)

    def get_status(self, *, consistent: bool) -> ClusterStatus | None:
        """Stands in for `eip_agent.calls.exchange.Exchange`."""
        self._reach_aws()
        if self.node.region.weather.strikes("dynamodb_error"):
            raise ExchangeError("throttled", "dynamodb.example")
        self._heard = True
        return self.node.region.status(self.node.cluster_id, consistent=consistent)

    def public_ips(self) -> tuple[str, ...] | None:
        """Stands in for the metadata service, which a cut from AWS does not touch."""
        self.loop.sleep(0.003)
        if self.node.region.weather.strikes("metadata_error"):
            raise ExchangeError("timeout", "metadata")
        return self.node.metadata_ips()

    def read(self, node_ids: Mapping[int, str]) -> Mapping[int, bool] | None:
        """Stands in for `eip_agent.observe.corosync.LibraryLinks`, which asks the kernel too.

        An error of the library's is no word that Corosync is gone.
        """
        trouble = self.node.trouble("corosync-cfgtool")
        if trouble:
            self.loop.sleep(2.0 if trouble == "hangs" else 0.01)
            raise NoReadingError(trouble)
        return self.node.links(node_ids)

    def _attrd_updater(self, arguments: list[str]) -> str:
        peer = self.node.peer
        peer.attribute = (peer.lives, arguments[-1])
        return ""

    def _crm_resource(self, arguments: list[str]) -> str:
        trouble = self.node.trouble("crm_resource")
        self.loop.sleep(ATTEMPT_SECONDS if trouble == "hangs" else self.node.rng.uniform(0.05, 0.3))
        if trouble:
            return "TimeoutExpired" if trouble == "hangs" else "exit status 1: Error performing it"
        return self.node.crm_resource(arguments)


def _repeat(step: Callable[[], float], wake: Event) -> None:
    while True:
        if wake.wait(step()):
            wake.clear()
