"""Fakes of the notifier and the mailer."""

from collections.abc import Mapping, Sequence

from eip_arbiter.arbitration.notifications import HEARTBEAT, Notification


class RecordingNotifier:
    """A notifier that records all notifications except heartbeats in `records`."""

    def __init__(self) -> None:
        self.records: list[Notification] = []

    def enqueue(self, notification: Notification) -> None:
        if notification.detail_type != HEARTBEAT:
            self.records.append(notification)

    def flush(self) -> bool:
        return True

    def send(self, notification: Notification) -> bool:
        self.enqueue(notification)
        return True

    @property
    def kinds(self) -> list[str]:
        return [notification.detail_type for notification in self.records]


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
