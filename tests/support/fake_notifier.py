"""A fake notifier for tests that do not check notifications."""

from eip_arbiter.arbitration.notifications import Notification


class NullNotifier:
    """A notifier that discards all notifications, for an arbiter without an event bus."""

    def enqueue(self, notification: Notification) -> None:
        """Discard the notification."""

    def flush(self) -> bool:
        """Report that no notification was lost."""
        return True

    def send(self, _notification: Notification, _channel: str) -> bool:
        """Discard the notification, and report that it was accepted."""
        return True
