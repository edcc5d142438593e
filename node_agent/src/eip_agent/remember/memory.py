"""What the agent remembers across restarts, in small files that are replaced, never rewritten.

Words and notes lie beside the socket, in a folder that a reboot empties. What they say does not
survive a reboot either: nothing runs then, and Pacemaker forgets the failures of a node that left.
"""

from __future__ import annotations

import contextlib
import json
import os
import threading
from collections.abc import Mapping
from typing import Any

from eip_contract.validation import parse_json_object

from eip_agent.remember.sight import LastAction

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
