"""A fake of the internet between this machine and the simulated nodes' real pages."""

from __future__ import annotations

import time
from collections.abc import Mapping

from tools.acceptance.outside import PATIENCE_SECONDS, Outside
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.connectivity import Layout
from tools.lab.emulator.journal import Entry, Move

CLIENT = "198.51.100.77"


class FakeInternet(Outside):
    """An Elastic IP leads nowhere once EC2 moves it, and to its new node only some seconds later.

    `admitted`: from where the security group lets clients in.
    """

    def __init__(self, aws: AwsEmulator) -> None:
        super().__init__(CLIENT)
        self.own, self.admitted = CLIENT, ""
        self._ports: dict[str, int] = {}
        self._moves: dict[str, Move] = {}
        self._late = 0.0
        aws.journal.subscribe(self._note)

    def serve(self, ports: Mapping[str, int], layout: Layout) -> None:
        """From now on these instances have their pages on these ports of loopback."""
        self._ports, self._late = dict(ports), layout.mapping_seconds

    def address(self) -> str:
        return self.own

    def page(self, address: str, port: int = 80) -> str | None:
        assert port == 80
        move = self._moves.get(address)
        if move and self.admitted == f"{CLIENT}/32" and move.to_instance in self._ports:  # noqa: SIM102
            if time.monotonic() - move.at >= self._late:
                return super().page("127.0.0.1", self._ports[move.to_instance])
        time.sleep(PATIENCE_SECONDS)  # packets are dropped, not refused
        return None

    def _note(self, entry: Entry) -> None:
        if isinstance(entry, Move):
            before = self._moves.get(entry.public_ip)
            if before is None or before.to_interface != entry.to_interface:
                self._moves[entry.public_ip] = entry
