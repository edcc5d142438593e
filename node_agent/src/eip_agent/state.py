"""The state that the agent's threads share, and the files that outlive a restart.

What a node knows, as plain values: one look at the world, and what it is made of.

What the agent remembers across restarts, in small files that are replaced, never rewritten.

Words and notes lie beside the socket, in a folder that a reboot empties. What they say does not
survive a reboot either: nothing runs then, and Pacemaker forgets the failures of a node that left.

The one place where threads meet: what is known now, under one lock, and who waits for news.

Facts are put in whole and read whole; nothing is judged here.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import threading
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from eip_contract.reply import Reply
from eip_contract.report import ReasonCode
from eip_contract.state import UNKNOWN_NODE, AddressStatus, ClusterStatus, NodeStatus
from eip_contract.validation import NAME_PATTERN, parse_json_object
from eip_contract.vote import Ballot

from eip_agent.log import CallStatus, Logger
from eip_agent.system import REAL_SYSTEM, System

logger = Logger(__name__)

NEVER = float("-inf")
VOTE_PENDING = "open"


@dataclass(frozen=True)
class ClusterView:
    """The cluster as Pacemaker on this node sees it; nodes by Pacemaker's names.

    `node_name` is this node's, as Pacemaker spells it, empty where it shows no such node;
    `unreadable` says why the state is `unknown`. `invalid_names` are members whose names no report can
    carry, which are therefore left out. `online` are members that may run resources.
    `lost` are nodes that went without a word, `left` those that said goodbye. `roles` has a report
    state for each watched resource on this node, `running_on` the nodes where it runs unharmed,
    `top_level` the outermost group or clone around it, `failed_here` those that failed here.
    `incomplete` names those of which a part runs here and no other part starts, and what such a
    resource is once it has stayed so: `started` or `stopped`. Until then it is `starting`.
    `is_in_transition`: Pacemaker starts, stops, promotes or moves something, be it watched or not.
    `unfinished`: the groups among `top_level` that do not run here as a whole; `broken`: those of
    them in which a member that is not watched has failed here, and is stopped.
    `instances`: the instance ids of the members whose agents have published them.
    `heard`: the members whose agents say that the arbiter takes in their reports.
    `banned_here`: for each of `top_level`, its parts that a constraint keeps off this node.
    `promotable`: the clones that have a promoted role.
    `followed`: the watched resources whose address another resource agent moves.
    """

    state: str = "unknown"
    node_name: str = ""
    unreadable: str = ""
    invalid_names: tuple[str, ...] = ()
    dc: str | None = None
    quorate: bool = False
    members: tuple[str, ...] = ()
    online: frozenset[str] = frozenset()
    lost: frozenset[str] = frozenset()
    left: frozenset[str] = frozenset()
    node_ids: Mapping[str, int] = dataclasses.field(default_factory=dict)
    roles: Mapping[str, str] = dataclasses.field(default_factory=dict)
    running_on: Mapping[str, frozenset[str]] = dataclasses.field(default_factory=dict)
    top_level: Mapping[str, str] = dataclasses.field(default_factory=dict)
    failed_here: frozenset[str] = frozenset()
    failing: tuple[str, ...] = ()
    incomplete: Mapping[str, str] = dataclasses.field(default_factory=dict)
    is_in_transition: bool = False
    unfinished: frozenset[str] = frozenset()
    broken: frozenset[str] = frozenset()
    promotable: frozenset[str] = frozenset()
    followed: tuple[str, ...] = ()
    instances: tuple[str, ...] = ()
    heard: frozenset[str] = frozenset()
    banned_here: Mapping[str, frozenset[str]] = dataclasses.field(default_factory=dict)


@dataclass(frozen=True)
class Placement:
    """What Pacemaker's scheduler would make of a resource; None is what it could not be asked.

    `could_run`: whether it would run on this node, given the chance. `next_node`: on which node
    it would run, or be promoted, if the address's holder failed, or without one the node on which
    Pacemaker has it; empty for nowhere. If either is negative or unknown, `reason_code` is the
    reason, and `why_not` is a message that is only displayed.
    """

    could_run: bool | None = None
    next_node: str | None = None
    why_not: str = ""
    reason_code: ReasonCode | None = None


@dataclass(frozen=True)
class LastAction:
    """The resource agent's last word on a resource here: `starting`, `started` or `stopped`.

    `at` is monotonic. `claim` is the first (incarnation, seq) that can carry a start; `term`,
    `public_ip` and `table_id` are those of the grant, None and empty where none is remembered.
    A term means something only in the table that it was read from. `granted_at`: when a grant that
    came after the word was first read, as that of an address that was away and was put back.
    `unread`: the metadata service's word granted it, and no state was read since that has this node
    as the holder; the term is then one of before. `lost`: why the resource agent was told that it
    runs here no more; it may have been ended before it could act on that, and is told again.
    """

    state: str
    at: float
    claim: tuple[int, int] = (0, 0)
    term: int | None = None
    public_ip: str = ""
    table_id: str = ""
    granted_at: float = NEVER
    unread: bool = False
    lost: str = ""

    @property
    def associated_at(self) -> float:
        """Since when, at the latest, the association can have been in force that it runs by."""
        return max(self.at, self.granted_at)


@dataclass(frozen=True)
class ImdsObservation:
    """Reads of the metadata service that agree whether an address is here: from `since` to `at`.

    `is_change`: an earlier read, after the resource agent's last word, said the opposite.
    """

    is_here: bool = False
    since: float = NEVER
    at: float = NEVER
    is_change: bool = False


@dataclass(frozen=True)
class NodeState:
    """All that one look at the world rests on; times are this machine's monotonic seconds.

    `pacemaker_at` and `status_at` are when the reading that brought them began: a view that only
    stands because the looks since then brought nothing keeps its time, and `cluster_error` says
    what went wrong. `crm_mon` is the text of the last one that could be read, `placements` has what
    Pacemaker's scheduler last said of each resource, which still held at `placements_at`, and
    `tolerated` the bad health in spite of which it would run one of them here. `links` is
    None while it is not known what Corosync's links reach, `corosync_gone` only while Corosync
    positively does not answer here, `links_unread` while the last question about its links brought
    nothing or takes long. `last_roles` are
    those of the last settled view, `contradicted_since` tells since when Pacemaker has shown a
    resource stopped that was started here, `incomplete_since` since when a part of it runs alone.
    `whole_at`: when a resource was last seen running here with all of its group.
    `peers`: the instances that were ever among the members, the latest first.
    `pending_cleanups` are resources with a refused start that Pacemaker is yet to forget.
    `advanced_at` tells for each instance when its last report was seen to advance.
    `unregistered_since`: since when the state, as far as it could be
    read, does not have this instance, None while it does. `publish_error` and `status_error`
    are empty while the control plane answers, `cluster_error` while Pacemaker does.
    `ballot`, `vote` (the arbiter's word, or `VOTE_PENDING`) and `casts` are the third vote at `voted_at`.
    """

    node_name: str
    instance_id: str
    now: float
    pacemaker: ClusterView = dataclasses.field(default_factory=ClusterView)
    pacemaker_at: float = NEVER
    crm_mon: str = ""
    placements: Mapping[str, Placement] = dataclasses.field(default_factory=dict)
    placements_at: float = NEVER
    tolerated: tuple[str, ...] = ()
    quorum_mode: str = "unknown"
    links: Mapping[int, bool] | None = None
    corosync_gone: bool = False
    links_unread: bool = False
    ever_seen: frozenset[str] = frozenset()
    peers: tuple[str, ...] = ()
    corosync_cluster: str = ""
    last_roles: Mapping[str, str] = dataclasses.field(default_factory=dict)
    contradicted_since: Mapping[str, float] = dataclasses.field(default_factory=dict)
    incomplete_since: Mapping[str, float] = dataclasses.field(default_factory=dict)
    whole_at: Mapping[str, float] = dataclasses.field(default_factory=dict)
    last_actions: Mapping[str, LastAction] = dataclasses.field(default_factory=dict)
    status: ClusterStatus | None = None
    status_at: float = NEVER
    unregistered_since: float | None = None
    advanced_at: Mapping[str, float] = dataclasses.field(default_factory=dict)
    public_ips: tuple[str, ...] | None = None
    imds_observations: Mapping[str, ImdsObservation] = dataclasses.field(default_factory=dict)
    pending_cleanups: frozenset[str] = frozenset()
    cluster_error: str = ""
    publish_error: str = ""
    status_error: str = ""
    ballot: Ballot | None = None
    vote: str = ""
    casts: bool = False
    voted_at: float = NEVER

    def replace(self, **changes: Any) -> NodeState:
        """Return a copy with some fields changed.

        Every read and update of the agent's state makes such a copy, and `dataclasses.replace`
        is several times slower for this many fields.
        """
        fields = {**vars(self), **changes}
        if len(fields) != len(vars(self)):
            raise TypeError(f"unknown fields: {sorted(changes.keys() - vars(self).keys())}")
        copy = object.__new__(NodeState)
        object.__setattr__(copy, "__dict__", fields)
        return copy

    def address(self, resource: str) -> AddressStatus | None:
        """What the control plane last said of a resource's address."""
        return None if self.status is None else self.status.addresses.get(resource)

    @property
    def orders(self) -> dict[str, AddressStatus]:
        """By resource, the addresses that an operator's order sends to this node."""
        addresses = self.status.addresses.values() if self.status else ()
        mine = (each for each in addresses if each.request_target == self.instance_id)
        return {each.resource: each for each in mine if NAME_PATTERN.match(each.request_id or "")}

    def answer(self, resource: str) -> Reply | None:
        """The arbiter's answer to the last start here, as read since the resource agent's word."""
        word = self.last_actions.get(resource, LastAction("stopped", NEVER))
        if self.status is None or self.status_at <= word.at:
            return None
        return self.status.get_reply(self.instance_id, resource, word.claim)

    def sentence(self, address: AddressStatus, answer: Reply) -> str:
        """An answer in words."""
        holder = self.holder_name(address) or "no node"
        return answer.format_message(address.ip, holder)

    @property
    def own_node(self) -> NodeStatus:
        """This node's record in the last state that was read; empty if there is none."""
        return self.status.node(self.instance_id) if self.status else UNKNOWN_NODE

    def holder_name(self, address: AddressStatus) -> str:
        """The holder's node name where the control plane knows it, else its instance id."""
        holder = address.holder or ""
        return holder if self.status is None else self.status.node(holder).name or holder


_MOST_BYTES = 1024 * 1024
_STORED_KEYS = {
    "state": "state",
    "term": "term",
    "public_ip": "public_ip",
    "table_id": "table_id",
    "unread": "unread",
    "lost": "lost",
}
"""The key in words.json for each stored field. The keys must stay, because an upgrade restarts the
agent under a running resource."""


def replace_file(path: str, text: str) -> None:
    """Writes a whole file so that a crash leaves the old one or the new one; from any thread."""
    new = f"{path}.{threading.get_ident()}.new"
    try:
        with open(new, "w", encoding="utf-8") as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        os.replace(new, path)
    except OSError:
        with contextlib.suppress(OSError):
            os.unlink(new)
        raise


def read_json(path: str) -> dict[str, Any]:
    """A remembered JSON object; empty when there is none or it is damaged.

    Root reads the agent's files too, so this follows no link and waits for no pipe.
    """
    wary = os.O_NOFOLLOW | os.O_NONBLOCK
    try:
        with open(path, "rb", opener=lambda name, flags: os.open(name, flags | wary)) as file:
            return (
                parse_json_object(file.read(_MOST_BYTES)) if os.path.isfile(file.fileno()) else {}
            )
    except (OSError, ValueError):
        return {}


class Files:
    """The real file system, as far as the daemon uses it. The simulation has a fake."""

    def make_directory(self, path: str) -> None:
        """Create a directory and its parents. Errors are reported later, by the first write."""
        with contextlib.suppress(OSError):
            os.makedirs(path, exist_ok=True)

    def read_json(self, path: str) -> dict[str, Any]:
        """Return the JSON object in a file, or an empty one if the file is missing or damaged."""
        return read_json(path)

    def write_json(self, path: str, value: Mapping[str, Any]) -> None:
        """Replace a file atomically; raise `OSError` on failure."""
        replace_file(path, json.dumps(value))

    def exists(self, path: str) -> bool:
        """Return True if the path is a regular file."""
        return os.path.isfile(path)

    def touch(self, path: str) -> None:
        """Create an empty file, unless it exists or the disk is full."""
        with contextlib.suppress(OSError):
            open(path, "xb").close()

    def remove(self, path: str) -> bool:
        """Remove a file; return True if it was removed."""
        try:
            os.unlink(path)
        except OSError:
            return False
        return True


REAL_FILES = Files()


class RuntimeFiles:
    """The resource agent's last words, and notes that either agent leaves: empty files.

    `released`: the resource stopped while this agent was away. `failed`: Pacemaker counts a failure
    that we caused, and has yet to forget it.
    """

    def __init__(self, run_dir: str, files: Files = REAL_FILES) -> None:
        self._run_dir, self._files = run_dir, files
        self._path = os.path.join(run_dir, "words.json")

    def load(self, now: float) -> dict[str, LastAction]:
        """The remembered words as of `now`; a start that was waiting has to be said again."""
        return {
            name: LastAction(
                at=now, **{field: raw[key] for field, key in _STORED_KEYS.items() if key in raw}
            )
            for name, raw in self._files.read_json(self._path).items()
            if isinstance(raw, dict) and raw.get("state") in ("started", "stopped")
        }

    def save(self, words: dict[str, LastAction]) -> None:
        """Remembers the words, or else none: after a restart, older ones would be believed."""
        plain = {
            name: {key: getattr(word, field) for field, key in _STORED_KEYS.items()}
            for name, word in words.items()
        }
        try:
            self._files.write_json(self._path, plain)
        except OSError:
            self._files.remove(self._path)
            raise

    def has_flag(self, kind: str, resource: str) -> bool:
        """Whether there is such a note."""
        return self._files.exists(f"{self._run_dir}/{kind}.{resource}")

    def set_flag(self, kind: str, resource: str) -> None:
        """Leaves a note, unless there is one or no room for it."""
        self._files.touch(f"{self._run_dir}/{kind}.{resource}")

    def clear_flag(self, kind: str, resource: str) -> bool:
        """Removes a resource's note and tells whether there was one."""
        return self._files.remove(f"{self._run_dir}/{kind}.{resource}")


class StateStore:
    """What this node knows; every method may be called from any thread.

    `changed` is the lock and the bell: whoever holds it sees a board that stands still. It is
    re-entrant, and nothing that may block on a network is done while it is held. To wait for
    a change, hold it from the check to `changed.wait`; otherwise a notification can be lost.

    `system` provides the clock, threads and commands for every component that uses this board.
    """

    def __init__(
        self,
        node_name: str,
        instance_id: str,
        words: RuntimeFiles,
        system: System = REAL_SYSTEM,
    ) -> None:
        self.system, now = system, system.monotonic()
        self.changed = system.new_condition()
        self.eventbridge_calls = CallStatus("publish_report", system.monotonic)
        self.function_url_calls = CallStatus("call_function_url", system.monotonic)
        self.status_reads = CallStatus("read_arbiter_state", system.monotonic)
        self.cluster_polls = CallStatus("poll_pacemaker", system.monotonic)
        self.imds_reads = CallStatus("read_instance_metadata", system.monotonic)
        self.credential_refreshes = CallStatus("refresh_credentials", system.monotonic)
        self.cache_writes = CallStatus("write_state_cache", system.monotonic)
        # A report that could not be sent is due again sooner, so the main thread must wake up.
        self.eventbridge_calls.on_failure = self.function_url_calls.on_failure = self.update
        self.cluster_wake = system.new_event()
        self.status_wake = system.new_event()
        self.metadata_wake = system.new_event()
        self.action_wake = system.new_event()
        self.readiness_wake = system.new_event()
        self.report_interval_seconds = 1.0
        self.runtime_files = words
        self._sight = NodeState(node_name, instance_id, now, last_actions=words.load(now))

    def snapshot(self) -> NodeState:
        """One consistent look at everything, as of now."""
        with self.changed:
            return self._sight.replace(
                now=self.system.monotonic(),
                publish_error=self.publish_error,
                status_error=self.status_reads.error,
                cluster_error=self.cluster_polls.error,
            )

    @property
    def publish_error(self) -> str:
        """Why nothing that this node says arrives; empty while EventBridge or the URL takes it."""
        trouble, calling = self.eventbridge_calls.error, self.function_url_calls
        if not trouble or (
            not calling.error and calling.succeeded_at > self.eventbridge_calls.failing_since
        ):
            return ""
        return f"{trouble}; the function's URL: {calling.error}" if calling.error else trouble

    def peek(self) -> NodeState:
        """The facts without the time and the troubles of calls: cheap enough for fast polling."""
        return self._sight

    def update(self, **facts: Any) -> None:
        """Takes facts in and lets everybody who waits look again."""
        with self.changed:
            self._sight = self._sight.replace(**facts)
            self.changed.notify_all()

    def set_last_action(self, resource: str, word: LastAction) -> None:
        """Takes the resource agent's word on a resource, and remembers it on disk."""
        with self.changed:
            before = self._sight.last_actions.get(resource, word)
            if word.claim < before.claim:  # the answer to the last start outlasts its end
                word = dataclasses.replace(word, claim=before.claim)
            words = {**self._sight.last_actions, resource: word}
            try:
                self.runtime_files.save(words)
            except OSError as error:
                # What was said counts now; only a restart would not know of it.
                logger.warning("Cannot save the last resource action", reason=error)
            seen = {
                name: each
                for name, each in self._sight.imds_observations.items()
                if name != resource
            }
            self.update(last_actions=words, imds_observations=seen)
