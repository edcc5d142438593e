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
from eip_agent.calls.aws import AwsClock
from eip_agent.calls.outcome import CallStatus
from eip_agent.metrics import figures
from eip_agent.metrics.endpoint import serve
from eip_agent.remember.board import StateStore
from eip_agent.settings import Settings

FILE_SECONDS = 15.0
"""As often as Prometheus commonly scrapes."""

_STOP_SECONDS = 1.0


class Exporter:
    """Serves what `metrics_file` and `metrics_port` ask for, in one thread for each."""

    def __init__(
        self, store: StateStore, settings: Settings, clock: AwsClock, say: Callable[..., None]
    ) -> None:
        self._store, self._settings, self._clock, self._say = store, settings, clock, say
        self._path, self._started_at = settings.metrics_file, clock.now_ms() / 1000
        self._node_name = store.peek().node_name
        self._composing = CallStatus("Composing the metrics", say)
        self._writing = CallStatus(f"Writing {self._path}", say)
        self._stopping = threading.Event()
        self._writer = threading.Thread(target=self._write_on, name="metrics", daemon=True)

    def start(self) -> None:
        """Starts what is set.

        After a boot, Pacemaker does not answer yet. The settings may have another name for this
        node, which to Prometheus would be another node, and soon one that is gone.
        """
        snapshot = self._store.peek()
        if snapshot.status is not None and not snapshot.pacemaker.node_name:
            self._node_name = snapshot.own_node.name or snapshot.node_name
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
            self._composing.record_failure(type(error).__name__, f"{type(error).__name__}: {error}")
            return figures.exposition({}, ()).encode()
        self._composing.record_success()
        return text

    def _compose(self) -> str:
        store, snapshot, epoch = self._store, self._store.snapshot(), self._clock.now_ms() / 1000
        calls = {
            "eventbridge": store.eventbridge_calls,
            "function_url": store.function_url_calls,
            "dynamodb": store.status_reads,
            "pacemaker": store.cluster_polls,
            "metadata": store.imds_reads,
            "credentials": store.credential_refreshes,
        }
        about = {"instance_id": snapshot.instance_id, "version": __version__}
        ahead = time.time() - epoch if self._clock.is_synchronized else None
        own: tuple[figures.Sample, ...] = (
            ("info", about, 1),
            ("start_time_seconds", {}, self._started_at),
            ("last_export_timestamp_seconds", {}, epoch),
            ("clock_ahead_seconds", {}, ahead),
        )
        seen = chain(
            own,
            figures.of_calls(calls, snapshot.now, epoch),
            figures.of_record(snapshot),
            figures.of_cluster(snapshot),
            figures.of_resources(snapshot, self._settings.resources),
        )
        self._node_name = snapshot.pacemaker.node_name or self._node_name
        common = {"cluster_id": self._settings.cluster_id, "node_name": self._node_name}
        return figures.exposition(common, seen)

    def _write_on(self) -> None:
        while True:
            try:
                self._write()
            except OSError as error:
                self._writing.record_failure(str(error.errno), str(error))
            else:
                self._writing.record_success()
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
