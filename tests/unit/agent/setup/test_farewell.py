"""The last report must be stored before `setup --leave` returns, so that no pause is needed."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from eip_agent.aws.client import Credentials
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import Identity
from eip_agent.config import Settings
from eip_agent.setup.leave import farewell

INSTANCE_ID = "i-0123456789abcdef0"


@pytest.fixture
def reads(monkeypatch):
    """Return the list of reads from an arbiter that shows a report from the third read on."""
    sent, reads = [], []

    def read_state():
        reads.append(sent[0] if len(reads) >= 2 else None)
        return SimpleNamespace(nodes={INSTANCE_ID: SimpleNamespace(report=reads[-1])})

    metadata = SimpleNamespace(
        identity=lambda: Identity(INSTANCE_ID, "eu-central-1", "111122223333", "aws"),
        credentials=lambda: Credentials("key", "secret"),
        server_date="",
    )
    client = SimpleNamespace(put_event=sent.append, read_state=read_state)
    monkeypatch.setattr("eip_agent.aws.session.ImdsClient", lambda _: metadata)
    monkeypatch.setattr(farewell, "AwsArbiterClient", lambda *_: client)
    monkeypatch.setattr(farewell, "_POLL_SECONDS", 0)
    return reads


def test_send_returns_when_the_arbiter_has_stored_the_report(reads):
    farewell.send(Settings(cluster_id="web"), "n1", ["eip"])
    assert (len(reads), reads[-1].has_left, reads[-1].externally_managed) == (3, True, ("eip",))


@pytest.mark.usefixtures("reads")
def test_send_gives_up_if_the_arbiter_is_down(monkeypatch):
    monkeypatch.setattr(farewell, "_TIMEOUT_SECONDS", 0)
    with pytest.raises(AwsError, match="has not stored"):
        farewell.send(Settings(cluster_id="web"), "n1", [])
