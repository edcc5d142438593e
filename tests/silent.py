"""For tests that do not listen to the bus."""

from eip_arbiter.arbitrate.announcing import Announcement


class Silent:
    """An announcer that tells nobody, for an arbiter that has no bus."""

    def announce(self, announcement: Announcement) -> None:
        """Does nothing."""

    def send(self) -> bool:
        """Loses nothing."""
        return True
