"""For tests that do not listen to the bus."""

from eip_arbiter.arbitration.notifications import Notification


class Silent:
    """An announcer that tells nobody, for an arbiter that has no bus."""

    def enqueue(self, announcement: Notification) -> None:
        """Does nothing."""

    def flush(self) -> bool:
        """Loses nothing."""
        return True
