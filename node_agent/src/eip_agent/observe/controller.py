"""Whether Pacemaker's controller has ended here: its peers see that at once, and take over.

No alert is run for it, and no link of Corosync's goes down. A calm node would look in ten seconds.
"""

from __future__ import annotations

import os

from eip_agent.calls.sockets import SOCKET_ADDRESS_BYTES, identify_listener

_SOCKETS = (b"\0crmd".ljust(SOCKET_ADDRESS_BYTES, b"\0"), b"/run/crmd")
"""Where the controller listens, by libqb's default and with its socket files."""


class Controller:
    """Knows the process that listens as Pacemaker's controller."""

    def __init__(self) -> None:
        self._pid = 0

    def remember(self) -> None:
        """Finds out which process it is, once in each of its lives."""
        for address in () if self._pid else _SOCKETS:
            try:
                self._pid = identify_listener(address)[0]
            except OSError:
                continue
            return

    def has_ended(self) -> bool:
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
