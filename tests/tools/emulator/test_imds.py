"""Tests of the instance metadata service."""

from __future__ import annotations

import dataclasses
import json
import os
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.request
from typing import TYPE_CHECKING

import pytest
from botocore.exceptions import ClientError

from tests.tools.emulator.helpers import eventually
from tools.lab.emulator.connectivity import NO_LAG
from tools.lab.emulator.world import World

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tools.lab.emulator.cloud import AwsEmulator


class ImdsClient:
    def __init__(self, url: str) -> None:
        self.url = url
        self.token = self.send("/latest/api/token", "PUT", "ttl-seconds", "60")

    def send(self, path: str, method: str, header: str, value: str) -> str:
        name = f"X-aws-ec2-metadata-token-{header}" if header else "X-aws-ec2-metadata-token"
        request = urllib.request.Request(self.url + path, headers={name: value}, method=method)  # noqa: S310
        with urllib.request.urlopen(request, timeout=30) as response:  # noqa: S310
            text: str = response.read().decode()
            return text

    def get(self, path: str) -> str | None:
        try:
            return self.send(f"/latest/{path}", "GET", "", self.token)
        except urllib.error.HTTPError as error:
            if error.code == 404:
                return None
            raise


@pytest.fixture
def imds(world: World) -> Iterator[ImdsClient]:
    file = str(world.nodes["n1"].metadata_file)
    command = [
        sys.executable,
        "-m",
        "tools.lab.emulator.imds",
        "--bind",
        "127.0.0.1",
        "--port",
        "0",
    ]
    with subprocess.Popen([*command, "--metadata", file], stdout=subprocess.PIPE) as process:
        assert process.stdout
        yield ImdsClient(process.stdout.readline().decode().strip())
        os.kill(process.pid, signal.SIGKILL)


def test_invalid_token_or_token_lifetime_is_rejected(imds: ImdsClient) -> None:
    for token in ("", "made-up"):
        with pytest.raises(urllib.error.HTTPError, match="401"):
            imds.send("/latest/meta-data/instance-id", "GET", "", token)
    for seconds in ("0", "21601", "soon"):
        with pytest.raises(urllib.error.HTTPError, match="400"):
            imds.send("/latest/api/token", "PUT", "ttl-seconds", seconds)


def test_token_expires(imds: ImdsClient) -> None:
    token = imds.send("/latest/api/token", "PUT", "ttl-seconds", "1")
    assert imds.send("/latest/meta-data/mac", "GET", "", token)
    time.sleep(1.05)
    with pytest.raises(urllib.error.HTTPError, match="401"):
        imds.send("/latest/meta-data/mac", "GET", "", token)


def test_metadata_describes_instance(aws: AwsEmulator, world: World, imds: ImdsClient) -> None:
    node = world.nodes["n1"]
    interface = f"meta-data/network/interfaces/macs/{node.mac}"
    assert imds.get("meta-data/instance-id") == node.instance_id
    assert imds.get("meta-data/placement/region") == aws.region
    assert imds.get("meta-data/placement/availability-zone") == node.availability_zone
    assert imds.get("meta-data/network/interfaces/macs/") == f"{node.mac}/"
    assert imds.get(f"{interface}/interface-id") == node.interface_id
    assert imds.get(f"{interface}/local-ipv4s") == "\n".join(node.private_ips)
    document = json.loads(imds.get("dynamic/instance-identity/document") or "")
    assert document["accountId"] == aws.account_id
    assert document["instanceId"] == node.instance_id
    assert imds.get("meta-data/spot/instance-action") is None


def test_role_credentials_identify_node(aws: AwsEmulator, imds: ImdsClient) -> None:
    role = imds.get("meta-data/iam/security-credentials/")
    credentials = json.loads(imds.get(f"meta-data/iam/security-credentials/{role}") or "")
    assert credentials["AccessKeyId"] == aws.credentials("n1")[0]
    assert credentials["Code"] == "Success"
    assert credentials["Expiration"] > time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())


def test_credentials_of_replaced_role_are_rejected(
    aws: AwsEmulator, world: World, imds: ImdsClient
) -> None:
    old_client, (old_key, _) = aws.client("dynamodb", "n1"), aws.credentials("n1")
    with world.replace_role():
        document = imds.get(f"meta-data/iam/security-credentials/{world.role}")
        assert json.loads(document or "")["AccessKeyId"] != old_key
        old_client.list_tables()
    with pytest.raises(ClientError, match="UnrecognizedClientException"):
        old_client.list_tables()
    aws.client("dynamodb", "n1").list_tables()


def test_metadata_follows_elastic_ip_moves(world: World, imds: ImdsClient) -> None:
    interface = f"meta-data/network/interfaces/macs/{world.nodes['n1'].mac}"
    public_ip = world.addresses["eip"].public_ip
    assert imds.get("meta-data/public-ipv4") is None
    world.associate("n1")
    assert imds.get("meta-data/public-ipv4") == public_ip
    assert imds.get(f"{interface}/public-ipv4s") == public_ip
    associations = imds.get(f"{interface}/ipv4-associations/{public_ip}")
    assert associations == world.nodes["n1"].private_ip
    world.associate("n1", "vip")
    both = [world.addresses[r].public_ip for r in ("eip", "vip")]
    assert (imds.get(f"{interface}/public-ipv4s") or "").split() == both
    world.associate("n2")
    assert imds.get("meta-data/public-ipv4") is None
    assert imds.get(f"{interface}/public-ipv4s") == both[1]


def test_metadata_can_lag_behind_association(aws: AwsEmulator, tmp_path: Path) -> None:
    world = World(aws, tmp_path, layout=dataclasses.replace(NO_LAG, metadata_lag_seconds=0.3))

    def public_ips(node: str) -> dict[str, str]:
        result: dict[str, str] = json.loads(world.nodes[node].metadata_file.read_text())[
            "public_ips"
        ]
        return result

    world.associate("n1")
    assert not public_ips("n1")
    eventually(lambda: public_ips("n1"))
    world.associate("n2")
    assert public_ips("n1")
    eventually(lambda: public_ips("n2") and not public_ips("n1"))
