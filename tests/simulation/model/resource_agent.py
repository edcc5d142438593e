"""Runs the source of the shipped resource agent, `ocf/eip`, as a simulated task.

Only its files, clock, socket and metadata request are replaced. The shipped code makes every
decision.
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
"""The exit status of an action that Pacemaker killed."""

CallAgent = Callable[[dict[str, Any], float], str]
"""Sends a request to the agent with a timeout. The response is "" if the agent is unreachable."""


@functools.lru_cache(maxsize=1)
def _compile_source() -> types.CodeType:
    text = SOURCE.read_text()
    if not text.endswith(_LAST_LINE):
        raise AssertionError(f"{SOURCE} no longer ends with {_LAST_LINE!r}")
    return compile(text[: -len(_LAST_LINE)], str(SOURCE), "exec")


class _FakeFile(io.StringIO):
    """An open file on a simulated node."""

    def __init__(self, files: dict[str, tuple[str, float]], path: str, mode: str) -> None:
        if mode == "r" and path not in files:
            raise FileNotFoundError(path)
        super().__init__(files[path][0] if mode == "r" else "")
        self.files, self.path, self.writes = files, path, mode == "w"

    def close(self) -> None:
        """Save the written content."""
        if not self.closed and self.writes:
            self.files[self.path] = (self.getvalue(), clock.time.time())
        super().close()


class ResourceAgent:
    """The resource agent on one node. `files` holds the files in /run, which a reboot deletes."""

    def __init__(
        self,
        loop: Loop,
        resources: tuple[str, ...],
        call_agent: CallAgent,
        metadata_ips: Callable[[], tuple[str, ...]],
        parent: Callable[[], int],
    ) -> None:
        self.files: dict[str, tuple[str, float]] = {}
        self._loop, self._call_agent, self._metadata_ips, self._parent = (
            loop,
            call_agent,
            metadata_ips,
            parent,
        )
        self._namespaces = {resource: self._create_namespace(resource) for resource in resources}

    def _create_namespace(self, resource: str) -> dict[str, Any]:
        namespace: dict[str, Any] = {"__name__": "eip", "__builtins__": __builtins__}
        exec(_compile_source(), namespace)  # noqa: S102 - the shipped source itself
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
            response = self._call_agent(request, seconds)
            if getcurrent().killed:  # type: ignore[attr-defined]
                self._loop.pause()  # A killed task never resumes.
            return response

        namespace.update(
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
        return namespace

    def is_marked_started(self, resource: str) -> bool:
        """Return True if the resource agent's state file marks the resource as started."""
        return f"/run/mark-{resource}" in self.files

    def run(
        self,
        process: Process,
        resource: str,
        action: str,
        seconds: float,
        done: Callable[[int], None],
    ) -> Callable[[], None]:
        """Run an action, and return a function that kills it.

        `done` receives the exit status, which is 124 after a timeout and `KILLED` after a kill.
        """
        exit_codes: list[int] = []

        def finish(code: int) -> None:
            if not exit_codes:
                exit_codes.append(code)
                timer.cancel()
                done(code)

        timer = self._loop.at(seconds, lambda: finish(124), process)
        namespace = self._namespaces[resource]
        namespace["os"].environ["OCF_RESKEY_CRM_meta_timeout"] = f"{1000 * seconds:.0f}"
        task = self._loop.spawn(lambda: finish(namespace[action]()), process)
        task.pacemaker_generation = self._parent()

        def kill() -> None:
            task.killed = True
            finish(KILLED)

        return kill
