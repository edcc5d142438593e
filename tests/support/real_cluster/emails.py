"""What `test_emails.py` shares with other tests."""

from __future__ import annotations

from collections.abc import Callable

from tests.cluster.harness.cluster import Cluster
from tests.support.real_cluster.alerts import observe_with_reconciler
from tools.lab.mailbox import Email, Mailbox

NGINX_CONFIG = "/etc/nginx/nginx.conf"


def wait_for_email(cluster: Cluster, mailbox: Mailbox, text: str) -> Email:
    """Run the reconciler often until an email contains a text, and log every email."""
    matches = []

    def has_arrived() -> bool:
        observe_with_reconciler(cluster, 1)
        for email in mailbox.receive():
            cluster.log(f"Subject: {email.subject}\n\n{email.text}")
            matches.extend([email] if text in email.text else [])
        return bool(matches)

    cluster.wait(has_arrived, f"an email contains '{text}'")
    return matches[0]


def break_start(cluster: Cluster) -> None:
    """Leave a fail count on the standby node, from a start that failed and was then repaired."""
    cluster.run(f"echo 'typo;' >> {NGINX_CONFIG}", cluster.standby)
    assert cluster.request_move().returncode == 1
    cluster.wait_until_unbanned()
    cluster.observe(5)  # The IP can follow the failed start, and then has to come back.
    cluster.wait_until_served(cluster.active)
    cluster.run(f"sed -i '$d' {NGINX_CONFIG}", cluster.standby)


OBSTACLES: dict[str, Callable[[Cluster], None]] = {
    "ban": lambda cluster: cluster.ban(cluster.standby),
    "standby": lambda cluster: cluster.set_standby_mode(cluster.standby, "on"),
    "failure": break_start,
}
