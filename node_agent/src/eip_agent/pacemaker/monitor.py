"""Polls Pacemaker and Corosync, and keeps the shared state current.

Whether Pacemaker's controller has ended here: its peers see that at once, and take over.

No alert is run for it, and no link of Corosync's goes down. A calm node would look in ten seconds.

One look at Pacemaker: `crm_mon`, read under the name that Pacemaker itself gives this node.

That name need not be the machine's: Corosync's `nodelist` may say otherwise. A look that brings
nothing says why, in the words of the command that failed.

Whether Pacemaker has looked at a resource here at all, before its "stopped" is believed.

If Pacemaker alone crashes, what it ran goes on. Started again, it shows that as stopped until its
probe, which waits for whatever is under way in the cluster: for minutes, if a start takes so long.
Only the results in the CIB tell the two apart.

The threads that bring facts in: Pacemaker and Corosync's links.

Each step asks once, puts the answer on the board and returns the seconds until it should run again.
"""

from __future__ import annotations

import dataclasses
import os
import xml.etree.ElementTree as ET
from collections.abc import Collection, Iterable, Mapping
from typing import Callable, Protocol

from eip_contract.report import MAX_NODES

from eip_agent.config import Settings
from eip_agent.log import CallStatus, Logger
from eip_agent.ownership import (
    SETTLED_STATES,
    SETTLING_SECONDS,
    find_lost_peers,
    get_resource_state,
    is_any_resource_starting,
)
from eip_agent.pacemaker.corosync import LinkQueryError, QuorumMode
from eip_agent.pacemaker.crm_mon import (
    find_instance_sets,
    get_base_name,
    is_xml,
    list_cluster_nodes,
    parse_crm_mon,
)
from eip_agent.resources import apply_released_flag
from eip_agent.state import NEVER, ClusterHistory, ClusterPoll, ClusterView, NodeState, StateStore
from eip_agent.system import (
    QUERY_TIMEOUT_SECONDS,
    REAL_SYSTEM,
    SOCKET_ADDRESS_BYTES,
    System,
    identify_listener,
    run_command,
)

logger = Logger(__name__)

_SOCKETS = (b"\0crmd".ljust(SOCKET_ADDRESS_BYTES, b"\0"), b"/run/crmd")
"""Where the controller listens, by libqb's default and with its socket files."""


class CrmMon(Protocol):
    """Polls Pacemaker."""

    def poll(self, node_name: str) -> tuple[ClusterView, str]:
        """Return the parsed output of `crm_mon`, and its XML."""


class ControllerProcess(Protocol):
    """Detects that Pacemaker's controller has exited on this node."""

    def identify(self) -> None:
        """Identify the running controller, unless it is already known."""

    def has_exited(self) -> bool:
        """Return True, once, if the known controller has exited."""


class Links(Protocol):
    """Polls Corosync's links."""

    def read(self, node_ids: Iterable[int]) -> Mapping[int, bool] | None:
        """Return the reachability by node ID, or None if Corosync is not running.

        Raises:
            NoReadingError: Corosync could not be queried.
        """


class Controller:
    """Knows the process that listens as Pacemaker's controller."""

    def __init__(self) -> None:
        self._pid = 0

    def identify(self) -> None:
        """Finds out which process it is, once in each of its lives."""
        for address in () if self._pid else _SOCKETS:
            try:
                self._pid = identify_listener(address)[0]
            except OSError:
                continue
            return

    def has_exited(self) -> bool:
        """Whether the one that was found has ended since; tells it once."""
        if not self._pid:
            return False
        try:
            os.kill(self._pid, 0)
        except ProcessLookupError:
            self._pid = 0
            return True
        except OSError:  # It is there, and not ours.
            pass
        return False


class CrmMonCommand:
    """Asks Pacemaker how the cluster is; its name for this node, once in each life of Pacemaker."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self.naming = CallStatus("read_node_name")
        self._name_is_known = False

    def poll(self, node_name: str) -> tuple[ClusterView, str]:
        """What `crm_mon` shows, and its text; `node_name` counts until Pacemaker says another."""
        command = ["crm_mon", "-1", "--output-as=xml"]
        done = run_command(command, QUERY_TIMEOUT_SECONDS)
        seen = parse_crm_mon(done.output, node_name, self._settings.resources)
        if seen.state == "offline":
            self._name_is_known = False
        elif not self._name_is_known and list_cluster_nodes(done.output):
            name = self._ask_name() or node_name
            seen = parse_crm_mon(done.output, name, self._settings.resources)
        if seen.node_name and seen.node_name != node_name:
            name = seen.node_name
            logger.info("Using the node name from Pacemaker", name=name, previous_name=node_name)
        if seen.state == "unknown" and done.status != 0:
            reason = seen.error if is_xml(done.output) else ""
            seen = dataclasses.replace(seen, error=done.describe_error(reason))
        return seen, done.output

    def _ask_name(self) -> str:
        done = run_command(["crm_node", "--name"], QUERY_TIMEOUT_SECONDS)
        name = done.output.strip() if done.status == 0 else ""
        if name:
            self.naming.record_success()
            self._name_is_known = True
        else:
            self.naming.record_failure("unreadable", done.describe_error())
        return name


Look = Callable[[], tuple[ClusterView, str]]

UNPROBED_SECONDS = 300.0
"""Some clusters probe nothing (`enable-startup-probes`): there Pacemaker is believed in the end."""

_OURS = "eip-arbiter:eip"  # after `ocf:`, or `ocf::` of older versions
_NO_MATCH = 105
_UNDER_WAY = "-1"
"""The `op-status` of an operation that has no result yet."""


class Probes:
    """Asks the CIB about what ran here a moment ago and is shown as stopped."""

    def __init__(self, system: System = REAL_SYSTEM) -> None:
        self._system = system
        self._doubted_since: dict[str, float] = {}

    def checked(self, look: Look, before: NodeState) -> tuple[ClusterView, str]:
        """A look, in which what Pacemaker has not looked at here is `unknown`, not `stopped`."""
        seen, crm_mon = look()
        if seen.state not in SETTLED_STATES:
            return seen, crm_mon
        now, since = self._system.monotonic(), self._doubted_since
        stopped = [name for name, role in seen.resources.roles.items() if role == "stopped"]
        doubted = [name for name in stopped if _is_doubted(before, name, crm_mon)]
        self._doubted_since = since = {name: since.get(name, now) for name in doubted}
        if not doubted:
            return seen, crm_mon
        found = self._unprobed(doubted, crm_mon, seen.node_name)
        patience = SETTLING_SECONDS if found is None else UNPROBED_SECONDS
        left = doubted if found is None else found
        left = [name for name in left if now - since[name] < patience]
        if left != doubted:
            seen, crm_mon = look()  # a result may be newer than the first one
        unknown = {name: "unknown" for name in left if seen.resources.roles.get(name) == "stopped"}
        return dataclasses.replace(
            seen,
            resources=dataclasses.replace(
                seen.resources, roles={**seen.resources.roles, **unknown}
            ),
        ), crm_mon

    def _unprobed(self, names: Collection[str], crm_mon: str, node: str) -> list[str] | None:
        """Those that have yet to be probed, None where the CIB cannot be read."""
        xpath = f"//node_state[@uname='{node}']//lrm_resource"
        command = ["cibadmin", "--query", "--xpath", xpath]
        done = self._system.run(command, QUERY_TIMEOUT_SECONDS)
        if done.status not in (0, _NO_MATCH):
            return None
        try:
            return unprobed(done.output if done.status == 0 else "", crm_mon, names)
        except ET.ParseError:
            return None


def _is_doubted(before: NodeState, name: str, crm_mon: str) -> bool:
    """Whether the last that was known of a resource is that it runs here, or may.

    An agent that has just started knows nothing yet. Our resource agent would have told it.
    """
    word = before.last_actions.get(name)
    if word is not None:
        return word.state == "started"
    role = before.history.last_roles.get(name)
    return role in ("started", "unknown") or (role is None and not is_ours(crm_mon, name))


def is_ours(crm_mon: str, name: str) -> bool:
    """Whether a resource, or a part of it, is of our resource agent."""
    ways = find_instance_sets(ET.fromstring(crm_mon), name)  # noqa: S314 - Pacemaker's own
    copies = (copy for way in ways for found in way.members.values() for copy in found)
    return any(copy.get("resource_agent", "").endswith(_OURS) for copy in copies)


def is_uninstalled(snapshot: NodeState, system: System = REAL_SYSTEM) -> bool:
    """Whether Pacemaker shows now that it has no resource of ours; a stop waits little for that."""
    if snapshot.errors.cluster_poll or snapshot.pacemaker.state == "offline":
        return False
    command = ["crm_mon", "-1", "--inactive", "--output-as=xml"]
    shown = system.run(command, 2.0)
    return shown.status == 0 and "<node " in shown.output and _OURS not in shown.output


def unprobed(history: str, crm_mon: str, names: Collection[str]) -> list[str]:
    """Those of the resources of which a part has no result of an operation.

    Args:
        history: the `lrm_resource` elements of this node, as `cibadmin` prints them.
        crm_mon: what `crm_mon` printed; it tells the parts of groups and clones.
        names: the resources.
    """
    found = ET.fromstring(history).iter("lrm_resource") if history else ()  # noqa: S314 - Pacemaker's own
    probed = {
        get_base_name(each)
        for each in found
        if any(op.get("op-status") != _UNDER_WAY for op in each.iterfind("lrm_rsc_op"))
    }
    root = ET.fromstring(crm_mon)  # noqa: S314 - see above
    return [name for name in names if not _parts(root, name) <= probed]


def _parts(root: ET.Element, name: str) -> set[str]:
    """The primitives of a resource; what is in a bundle has its history on a node of its own."""
    return {
        part for way in find_instance_sets(root, name) if not way.is_replica for part in way.members
    }


_STARTING_SECONDS, _TROUBLED_SECONDS, _HALF_SECONDS = 0.5, 2.0, 5.0
_STANDING_SECONDS, _STANDING_LOOKS = 30.0, 3
"""For so long, but at least for so many looks of a calm node, what was read last stands for looks
that bring nothing: a look that fails is the absence of a reading, and no word of Pacemaker's."""

_UNREADABLE, _NOT_RUNNING = ("offline", "unknown"), ("stopped", "unknown")


class ClusterMonitor:
    """The steps of all watching threads; each step runs in one thread only."""

    def __init__(
        self,
        store: StateStore,
        settings: Settings,
        *,
        crm_mon: CrmMon,
        controller: ControllerProcess,
        links: Links,
    ) -> None:
        self._store, self._settings = store, settings
        self._system = store.system
        self._crm_mon, self._controller, self._links = crm_mon, controller, links
        self._asking_corosync = CallStatus("poll_corosync_links", store.system.monotonic)
        self._quorum = QuorumMode(store.system)
        self._probes = Probes(store.system)
        self._stands_seconds = max(_STANDING_SECONDS, _STANDING_LOOKS * settings.report_seconds)
        self._first_look_at: float | None = None
        self._links_at = self._joined_at = NEVER

    def poll_pacemaker(self) -> float:
        """Asks Pacemaker, and reads notes that the resource agent left while nobody answered."""
        began = self._system.monotonic()
        known = self._store.snapshot()
        seen, text = self._probes.checked(lambda: self._crm_mon.poll(known.node_name), known)
        unread = seen.state in _UNREADABLE
        if not unread:
            self._controller.identify()
        mode = "unknown" if unread else self._quorum.get_mode(seen, known.poll.quorum_mode, began)
        with self._store.changed:
            if seen.node_name:
                self._store.update(node_name=seen.node_name)
            before = self._store.snapshot()
            for name in self._settings.resources:
                apply_released_flag(self._store, name, began)
            self._note_reading(seen, gone=before.corosync.is_stopped)
            if seen.state not in _UNREADABLE:
                self._store.update(
                    pacemaker=seen,
                    poll=ClusterPoll(read_at=began, crm_mon_xml=text, quorum_mode=mode),
                    history=self._extend_history(before, seen, began),
                )
            elif self._stands(before, began):
                self._store.update()
            else:
                # Corosync may still tell of links: keep who is who. While it answers, no
                # connection to Pacemaker is no more than a look that failed: both must say so.
                kept, state = before.pacemaker, seen.state
                if not before.corosync.is_stopped:
                    state = "unknown"
                # The arbiter knows a group only from its holder, so that is kept as well.
                seen = dataclasses.replace(
                    seen,
                    state=state,
                    membership=dataclasses.replace(
                        seen.membership,
                        node_ids=kept.membership.node_ids,
                        shut_down=kept.membership.shut_down,
                    ),
                    resources=dataclasses.replace(
                        seen.resources, top_level=kept.resources.top_level
                    ),
                )
                poll = dataclasses.replace(before.poll, quorum_mode=mode)
                self._store.update(pacemaker=seen, poll=poll)
        snapshot = self._store.snapshot()
        self._tell_membership(before.pacemaker, snapshot.pacemaker)
        self._store.readiness_wake.set()
        if is_any_resource_starting(snapshot):
            return _STARTING_SECONDS
        troubled = (
            seen.state not in ("online", "standby")
            or find_lost_peers(snapshot)
            or snapshot.failover_requests
        )
        # No alert tells that a new member has published its instance id.
        meets = (
            len(seen.membership.instance_ids) < len(seen.membership.members)
            and began - self._joined_at < SETTLING_SECONDS
        )
        return _TROUBLED_SECONDS if troubled or meets else self._settings.report_seconds

    def _note_reading(self, seen: ClusterView, *, gone: bool) -> None:
        if seen.state == "unknown":
            reason = seen.error or "crm_mon gives no readable answer"
            self._store.cluster_polls.record_failure("unreadable", reason)
        elif seen.state == "offline" and not gone:
            self._store.cluster_polls.record_failure(
                "offline", "crm_mon is not connected, but Corosync is there"
            )
        else:
            self._store.cluster_polls.record_success()

    def _stands(self, before: NodeState, now: float) -> bool:
        """Whether the view in force, for want of a reading, goes on to stand.

        Not where Corosync is gone: Pacemaker cannot do without, so two sources agree.
        """
        if before.corosync.is_stopped:
            return False
        if self._first_look_at is None:
            self._first_look_at = now
        since = max(before.poll.read_at, self._first_look_at)
        # Half of a group serves nobody, and a Pacemaker that has crashed will not start the rest.
        parts = {
            (top, get_resource_state(before, name))
            for name, top in before.resources.top_level.items()
        }
        is_half = any((top, "started") in parts for top, state in parts if state in _NOT_RUNNING)
        return now - since < (_HALF_SECONDS if is_half else self._stands_seconds)

    @staticmethod
    def _extend_history(before: NodeState, seen: ClusterView, began: float) -> ClusterHistory:
        """What follows from a view that was read; only a settled one tells of resources."""
        if seen.state not in SETTLED_STATES:
            return before.history
        incomplete_since = {
            name: before.history.partially_started_since.get(name, began)
            for name in seen.resources.partially_started
        }
        # A part that runs alone is a start under way only for as long as the rest may follow.
        for_good = {
            name: seen.resources.partially_started[name]
            for name, since in incomplete_since.items()
            if began - since > SETTLING_SECONDS
        }
        met = dict.fromkeys((*seen.membership.instance_ids, *before.history.peer_instance_ids))
        whole = {
            name: began
            for name, top in seen.resources.top_level.items()
            if seen.resources.roles.get(name) == "started"
            and top not in seen.resources.incomplete_groups
        }
        return ClusterHistory(
            fully_started_at={**before.history.fully_started_at, **whole},
            # What Pacemaker has yet to look at is as it was.
            last_roles={
                name: before.history.last_roles.get(name, role) if role == "unknown" else role
                for name, role in {**seen.resources.roles, **for_good}.items()
            },
            partially_started_since=incomplete_since,
            peer_instance_ids=tuple(i for i in met if i != before.instance_id)[:MAX_NODES],
            seen_nodes=before.history.seen_nodes | set(seen.membership.members),
            shown_stopped_since={
                name: before.history.shown_stopped_since.get(name, began)
                for name, word in before.last_actions.items()
                if word.state == "started" and seen.resources.roles.get(name) == "stopped"
            },
        )

    def _tell_membership(self, before: ClusterView, after: ClusterView) -> None:
        if (before.state, before.membership.members) != (after.state, after.membership.members):
            self._joined_at = self._system.monotonic()
            logger.info(
                "Pacemaker membership changed",
                state=after.state,
                members=",".join(after.membership.members),
                lost=",".join(sorted(after.membership.lost)),
                quorate=after.membership.quorate,
            )

    def poll_links(self) -> float:
        """Asks Corosync which nodes its links reach."""
        if self._controller.has_exited():
            self._store.cluster_wake.set()
        snapshot = self._store.peek()
        names = {
            i: name
            for name, i in snapshot.membership.node_ids.items()
            if name != snapshot.node_name
        }
        links, gone = self._read_links(snapshot, names)
        if links != snapshot.corosync.links or gone != snapshot.corosync.is_stopped:
            reached = ",".join(sorted(names.get(i, "?") for i, up in (links or {}).items() if up))
            logger.info(
                "Corosync links changed", reachable_nodes=reached, readable=links is not None
            )
            with self._store.changed:
                seen = self._store.peek().pacemaker
                if seen.state == "offline" and not gone:
                    # It takes both to say so, and Pacemaker may start before the next look at it.
                    seen = dataclasses.replace(seen, state="unknown")
                corosync = dataclasses.replace(
                    self._store.peek().corosync, links=links, is_stopped=gone
                )
                self._store.update(pacemaker=seen, corosync=corosync)
            self._store.cluster_wake.set()
            if snapshot.quorum_vote.ballot:
                self._store.status_wake.set()  # or a calm node would take itself for unheard
        return self._settings.link_seconds

    def _read_links(
        self, snapshot: NodeState, names: Mapping[int, str]
    ) -> tuple[Mapping[int, bool] | None, bool]:
        """What the links reach, None where that is not known, and whether Corosync is gone."""
        began = self._system.monotonic()
        try:
            links = self._links.read(names)
        except LinkQueryError as error:
            self._asking_corosync.record_failure("unreadable", str(error))
            self._store.update_record("corosync", query_failed=True)
            stands = began - self._links_at < self._stands_seconds
            return (
                (snapshot.corosync.links, snapshot.corosync.is_stopped) if stands else (None, False)
            )
        self._asking_corosync.record_success()
        if snapshot.corosync.query_failed:
            self._store.update_record("corosync", query_failed=False)
        self._links_at = began
        return links, links is None
