"""Fakes of the notifier and the mailer."""

from collections.abc import Mapping, Sequence

from eip_arbiter.arbitration.notifications import Notification


class NullNotifier:
    """A notifier that discards all notifications, for an arbiter without an event bus."""

    def enqueue(self, notification: Notification) -> None:
        """Discard the notification."""

    def flush(self) -> bool:
        """Report that no notification was lost."""
        return True

    def send(self, _notification: Notification) -> bool:
        """Discard the notification, and report that it was accepted."""
        return True


class RecordingMailer:
    """A fake mailer that records the content of each email.

    Attributes:
        emails: The notifications of each email, by cluster ID.
    """

    def __init__(self) -> None:
        self.emails: list[Mapping[str, Sequence[Notification]]] = []

    def send(self, changes: Mapping[str, Sequence[Notification]], _down_ids: Sequence[str]) -> bool:
        """Record the email, and report that it was accepted."""
        assert changes, "the production mailer needs at least one notification"
        self.emails.append(changes)
        return True

    @property
    def records(self) -> list[Notification]:
        """The notifications of all emails, in order."""
        return [each for email in self.emails for queue in email.values() for each in queue]
