"""The named pipe through which a command asks the daemon to repeat its checks immediately.

Otherwise, the command would wait for the daemon's next poll, or for a retry that is minutes away.
"""

from __future__ import annotations

import contextlib
import os
import select
import stat

_FILE_NAME = "recheck"


def listen(run_dir: str) -> int:
    """Create the pipe, and return its file descriptor for `receive`, or raise `OSError`."""
    path = os.path.join(run_dir, _FILE_NAME)
    with contextlib.suppress(FileNotFoundError):
        os.unlink(path)
    os.mkfifo(path, 0o600)
    # With write access, a read never returns the end of the file.
    return os.open(path, os.O_RDWR | os.O_NOFOLLOW)


def receive(pipe: int) -> None:
    """Block until there is a request. Several waiting requests count as one."""
    os.read(pipe, select.PIPE_BUF)


def request(run_dir: str) -> bool:
    """Ask for a recheck without blocking. Return False if no daemon listens to this user."""
    path, flags = os.path.join(run_dir, _FILE_NAME), os.O_WRONLY | os.O_NONBLOCK | os.O_NOFOLLOW
    with contextlib.suppress(OSError), open(os.open(path, flags), "wb", buffering=0) as pipe:
        # The directory belongs to the agent's user, who must not make root write to a file.
        return stat.S_ISFIFO(os.fstat(pipe.fileno()).st_mode) and bool(pipe.write(b"\n"))
    return False
