"""The IMDS client and the credential cache."""

from __future__ import annotations

import time

import pytest
from eip_agent.aws.client import Credentials
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import CredentialCache, ImdsClient

from tests.support.agent.fake_node import ME, FakeNode


def test_imds_returns_identity_public_ips_and_credentials(node: FakeNode) -> None:
    imds = ImdsClient(node.url)
    assert imds.identity().instance_id == ME
    assert imds.public_ips() == ()
    node.region.public_ips = ["203.0.113.9", "203.0.113.7"]
    assert imds.public_ips() == ("203.0.113.7", "203.0.113.9")
    assert imds.credentials().access_key == "AK"


def test_rejected_session_token_is_renewed(node: FakeNode) -> None:
    imds = ImdsClient(node.url)
    node.region.public_ips = ["203.0.113.7"]
    imds.public_ips()
    node.region.token = "another"
    assert imds.public_ips() == ("203.0.113.7",)


def test_expiring_credentials_are_kept_until_a_refresh_succeeds(node: FakeNode) -> None:
    expiring = Credentials("OLD", "x", "y", expires_at=int(time.time()) + 60)
    cache = CredentialCache(ImdsClient(node.url), expiring)
    node.region.metadata_up = False
    with pytest.raises(AwsError):
        cache.refresh()
    assert cache.current().access_key == "OLD"
    node.region.metadata_up = True
    cache.refresh()
    assert cache.current().access_key == "AK"


def test_public_ips_and_domain_are_read(node: FakeNode) -> None:
    imds = ImdsClient(node.url)
    node.region.public_ips = ["203.0.113.7"]
    assert imds.public_ips() == ("203.0.113.7",)
    node.region.public_ips = []
    assert imds.public_ips() == ()
    assert imds.identity().domain == "amazonaws.com"


def test_imds_is_read_again_after_it_returned_an_invalid_token(node: FakeNode) -> None:
    imds = ImdsClient(node.url)
    node.region.token = "<html>\r\nProxy error\r\n</html>"
    with pytest.raises(AwsError):
        imds.public_ips()
    node.region.token, node.region.public_ips = "token", ["203.0.113.7"]
    assert imds.public_ips() == ("203.0.113.7",)
