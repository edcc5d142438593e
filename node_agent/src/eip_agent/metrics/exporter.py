"""Hands the metrics out: in a file for node_exporter's textfile collector, and over HTTP.

Both are off unless they are set. A file has to be written whether or not anybody reads it, and an
open port is one more thing to explain. Nothing here may end the agent or hold it up.
"""

from __future__ import annotations

import contextlib
import os
import threading
import time
from itertools import chain
from typing import Callable

from eip_agent import __version__
from eip_agent.calls.aws import Clock
from eip_agent.calls.outcome import Outcome
from eip_agent.metrics import figures
from eip_agent.metrics.endpoint import serve
from eip_agent.remember.board import Board
from eip_agent.settings import Settings

FILE_SECONDS = 15.0
"""As often as Prometheus commonly scrapes."""

_STOP_SECONDS = 1.0


class Exporter:
    """Serves what `metrics_file` and `metrics_port` ask for, in one thread for each."""

    def __init__(
        self, board: Board, settings: Settings, clock: Clock, say: Callable[..., None]
    ) -> None:
        self._board, self._settings, self._clock, self._say = board, settings, clock, say
        self._path, self._started_at = settings.metrics_file, clock.now_ms() / 1000
        self._node_name = board.glance().node_name
        self._composing = Outcome("Composing the metrics", say)
        self._writing = Outcome(f"Writing {self._path}", say)
        self._stopping = threading.Event()
        self._writer = threading.Thread(target=self._write_on, name="metrics", daemon=True)

    def start(self) -> None:
        """Starts what is set.

        After a boot, Pacemaker does not answer yet. The settings may have another name for this
        node, which to Prometheus would be another node, and soon one that is gone.
        """
        s = self._board.glance()
        if s.status is not None and not s.pacemaker.node_name:
            self._node_name = s.own_node.name or s.node_name
        if self._path:
            self._writer.start()
        if self._settings.metrics_port:
            serving = int(self._settings.metrics_port), self.text, self._say
            threading.Thread(target=serve, args=serving, name="metrics http", daemon=True).start()

    def stop(self) -> None:
        """Removes the file: node_exporter would show for ever what was true at the end."""
        if self._path:
            self._stopping.set()
            self._writer.join(_STOP_SECONDS)
            with contextlib.suppress(OSError):
                os.unlink(self._path)

    def text(self) -> bytes:
        """The metrics as of now; none where they cannot be composed, which is then in the log."""
        try:
            text = self._compose().encode()
        except Exception as error:  # noqa: BLE001 - the agent does not end by what only watches it
            self._composing.failed(type(error).__name__, f"{type(error).__name__}: {error}")
            return figures.exposition({}, ()).encode()
        self._composing.succeeded()
        return text

    def _compose(self) -> str:
        board, s, epoch = self._board, self._board.sight(), self._clock.now_ms() / 1000
        calls = {
            "eventbridge": board.publishing,
            "function_url": board.calling,
            "dynamodb": board.reading,
            "pacemaker": board.looking,
            "metadata": board.asking_metadata,
            "credentials": board.refreshing_credentials,
        }
        about = {"instance_id": s.instance_id, "version": __version__}
        ahead = time.time() - epoch if self._clock.is_heard else None
        own: tuple[figures.Sample, ...] = (
            ("info", about, 1),
            ("start_time_seconds", {}, self._started_at),
            ("last_export_timestamp_seconds", {}, epoch),
            ("clock_ahead_seconds", {}, ahead),
        )
        seen = chain(
            own,
            figures.of_calls(calls, s.now, epoch),
            figures.of_record(s),
            figures.of_cluster(s),
            figures.of_resources(s, self._settings.resources),
        )
        self._node_name = s.pacemaker.node_name or self._node_name
        common = {"cluster_id": self._settings.cluster_id, "node_name": self._node_name}
        return figures.exposition(common, seen)

    def _write_on(self) -> None:
        while True:
            try:
                self._write()
            except OSError as error:
                self._writing.failed(str(error.errno), str(error))
            else:
                self._writing.succeeded()
            if self._stopping.wait(FILE_SECONDS):
                return

    def _write(self) -> None:
        """Replaces the file as a whole, so that no half of it is ever read.

        Whoever runs node_exporter may read it, whatever the umask of the agent is. It need not
        outlive a crash of the machine, so that nothing waits for the disk.
        """
        new, text = f"{self._path}.new", self.text()
        with open(new, "wb") as file:
            os.fchmod(file.fileno(), 0o644)
            file.write(text)
        os.replace(new, self._path)
