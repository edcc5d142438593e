"""The files that survive a restart of the agent, and safe access to them.

`RuntimeFiles` keeps the resource agent's last actions in the run directory, next to the socket. A
reboot empties that directory. Nothing of value is lost, because no resource is running after a
reboot, and Pacemaker discards the failures of a node that has left the cluster.
"""

from __future__ import annotations

import contextlib
import json
import os
import threading
from collections.abc import Mapping
from typing import Any

from eip_contract.validation import parse_json_object

from eip_agent.node_state import LastAction

_MAX_FILE_BYTES = 1024 * 1024
_STORED_FIELDS = ("state", "term", "public_ip", "table_id", "unconfirmed", "loss_reason")
"""The fields of `LastAction` that `RuntimeFiles` saves."""


def replace_file(path: str, text: str) -> None:
    """Replace a file atomically, so that a crash leaves either the old or the new contents.

    Several threads may replace the same file at the same time.

    Raises:
        OSError: The file could not be written.
    """
    temporary_path = f"{path}.{threading.get_ident()}.new"
    try:
        with open(temporary_path, "w", encoding="utf-8") as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        os.replace(temporary_path, path)
    except OSError:
        with contextlib.suppress(OSError):
            os.unlink(temporary_path)
        raise


def read_json(path: str) -> dict[str, Any]:
    """Return the JSON object in a file, or an empty one if the file is missing or damaged.

    Tools that run as root also read the unprivileged agent's files. This function therefore does
    not follow a symbolic link, does not block on a named pipe, and limits the size that it reads.
    """
    safe_flags = os.O_NOFOLLOW | os.O_NONBLOCK
    try:
        with open(path, "rb", opener=lambda name, flags: os.open(name, flags | safe_flags)) as file:
            return (
                parse_json_object(file.read(_MAX_FILE_BYTES))
                if os.path.isfile(file.fileno())
                else {}
            )
    except (OSError, ValueError):
        return {}


class Files:
    """The file operations that the daemon uses. Simulation tests replace them with a fake."""

    def make_directory(self, path: str) -> None:
        """Create a directory and its parents. Ignore errors, which the first write will reveal."""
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
        """Create an empty file if it does not exist. Ignore errors, such as a full disk."""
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
    """The files in the run directory: the resource agent's last actions, and flags.

    A flag is an empty file named `<kind>.<resource>`, which the daemon or the resource agent
    creates. There are four kinds:

    - `released`: The resource was stopped while the daemon was unavailable.
    - `failed`: A start was refused or the IP was lost. Pacemaker records that as a failure, which
      the daemon has yet to clean up.
    - `discarded`: Pacemaker has dropped the result of a failed start, but not its fail count.
      `crm_mon` may not show that count, although it bans the resource from this node.
    - `away`: The `unreachable_command` has announced an outage of the arbiter, but not yet its end.
      This flag uses the name `arbiter` in place of a resource.
    """

    def __init__(self, run_dir: str, files: Files = REAL_FILES) -> None:
        self._run_dir, self._files = run_dir, files
        self._path = os.path.join(run_dir, "actions.json")

    def load(self, now: float) -> dict[str, LastAction]:
        """Return the stored actions by resource, with `recorded_at` set to `now`.

        An action in the state `starting` is omitted. The daemon's restart interrupted that start,
        so the resource agent has to request it again.
        """
        return {
            name: LastAction(
                recorded_at=now,
                **{field: entry[field] for field in _STORED_FIELDS if field in entry},
            )
            for name, entry in self._files.read_json(self._path).items()
            if isinstance(entry, dict) and entry.get("state") in ("started", "stopped")
        }

    def save(self, actions: dict[str, LastAction]) -> None:
        """Store the last action of each resource.

        Raises:
            OSError: The write failed. The old file is removed, so that a restarted agent does not
                rely on outdated actions.
        """
        stored = {
            name: {field: getattr(action, field) for field in _STORED_FIELDS}
            for name, action in actions.items()
        }
        try:
            self._files.write_json(self._path, stored)
        except OSError:
            self._files.remove(self._path)
            raise

    def has_flag(self, kind: str, resource: str) -> bool:
        """Return True if the flag is set for the resource."""
        return self._files.exists(f"{self._run_dir}/{kind}.{resource}")

    def set_flag(self, kind: str, resource: str) -> None:
        """Set a flag for the resource. Errors, such as a full disk, are ignored."""
        self._files.touch(f"{self._run_dir}/{kind}.{resource}")

    def clear_flag(self, kind: str, resource: str) -> bool:
        """Clear a flag for the resource, and return True if it was set."""
        return self._files.remove(f"{self._run_dir}/{kind}.{resource}")
