"""The shipped resource agent `ocf/eip`, run as a task: its source, with a machine of the model.

Its files, its clock and its socket are replaced; every decision in it is the shipped one.
"""

from __future__ import annotations

import functools
import io
import json
import types
from collections.abc import Callable
from typing import Any

from greenlet import getcurrent

from tests import ROOT
from tests.simulation.model import clock
from tests.simulation.model.clock import Loop, Process

SOURCE = ROOT / "node_agent/ocf/eip"
_LAST_LINE = "sys.exit(main())\n"
KILLED = -9
"""The exit status of what Pacemaker itself has ended."""

Ask = Callable[[dict[str, Any], float], str]
"""Asks the node's agent: a request and how long to wait; an empty answer when it is away."""


@functools.lru_cache(maxsize=1)
def _code() -> types.CodeType:
    text = SOURCE.read_text()
    if not text.endswith(_LAST_LINE):
        raise AssertionError(f"{SOURCE} no longer ends with {_LAST_LINE!r}")
    return compile(text[: -len(_LAST_LINE)], str(SOURCE), "exec")


class _FakeFile(io.StringIO):
    """An open file of the model."""

    def __init__(self, files: dict[str, tuple[str, float]], path: str, mode: str) -> None:
        if mode == "r" and path not in files:
            raise FileNotFoundError(path)
        super().__init__(files[path][0] if mode == "r" else "")
        self.files, self.path, self.writes = files, path, mode == "w"

    def close(self) -> None:
        """Keeps what was written."""
        if not self.closed and self.writes:
            self.files[self.path] = (self.getvalue(), clock.time.time())
        super().close()


class ResourceAgent:
    """One node's resource agents; `files` are those that a reboot empties."""

    def __init__(
        self,
        loop: Loop,
        resources: tuple[str, ...],
        ask: Ask,
        metadata_ips: Callable[[], tuple[str, ...]],
        parent: Callable[[], int],
    ) -> None:
        self.files: dict[str, tuple[str, float]] = {}
        self._loop, self._ask, self._metadata_ips, self._parent = loop, ask, metadata_ips, parent
        self._spaces = {resource: self._space(resource) for resource in resources}

    def _space(self, resource: str) -> dict[str, Any]:
        space: dict[str, Any] = {"__name__": "eip", "__builtins__": __builtins__}
        exec(_code(), space)  # noqa: S102 - the shipped source itself
        files = self.files

        def unlink(path: str) -> None:
            if files.pop(path, None) is None:
                raise FileNotFoundError(path)

        os = types.SimpleNamespace(
            environ={},
            getppid=lambda: getcurrent().pacemaker_generation - self._parent(),  # type: ignore[attr-defined]
            path=types.SimpleNamespace(dirname=lambda _: "/run"),
            makedirs=lambda *_, **__: None,
            unlink=unlink,
            stat=lambda path: types.SimpleNamespace(st_mtime=files[path][1]),
            utime=lambda path, times: files.__setitem__(path, (files[path][0], times[1])),
        )

        def call_daemon(json_fields: str, seconds: float) -> str:
            request = json.loads(f'{{"resource":"{resource}",{json_fields}}}')
            answer = self._ask(request, seconds)
            if getcurrent().killed:  # type: ignore[attr-defined]
                self._loop.pause()  # for good: it is told, and does nothing more
            return answer

        space.update(
            os=os,
            time=clock.time,
            open=lambda path, mode="r": _FakeFile(files, path, mode),
            call_daemon=call_daemon,
            is_regular_file=lambda path: path in files,
            RESOURCE_NAME=resource,
            STATE_FILE=f"/run/mark-{resource}",
            EXECUTOR_PID=0,
            is_absent_from_imds=lambda ip: ip not in self._metadata_ips(),
            get_flag_path=lambda kind: f"{kind}.{resource}",
            create_flag=lambda kind: files.__setitem__(f"{kind}.{resource}", ("", 0.0)),
            sys=types.SimpleNamespace(stderr=io.StringIO()),
        )
        return space

    def is_marked_started(self, resource: str) -> bool:
        """Whether the resource agent holds the resource for started here."""
        return f"/run/mark-{resource}" in self.files

    def run(
        self,
        process: Process,
        resource: str,
        action: str,
        seconds: float,
        done: Callable[[int], None],
    ) -> Callable[[], None]:
        """Runs one action; 124 stands for Pacemaker's time-out, `KILLED` for what is returned.

        Returns:
            What ends the action where it stands.
        """
        ended: list[int] = []

        def end(code: int) -> None:
            if not ended:
                ended.append(code)
                timer.cancel()
                done(code)

        timer = self._loop.at(seconds, lambda: end(124), process)
        space = self._spaces[resource]
        space["os"].environ["OCF_RESKEY_CRM_meta_timeout"] = f"{1000 * seconds:.0f}"
        task = self._loop.spawn(lambda: end(space[action]()), process)
        task.pacemaker_generation = self._parent()

        def kill() -> None:
            task.killed = True
            end(KILLED)

        return kill
