"""A closed emulator releases its file descriptors, so that a process can run many scenarios."""

from __future__ import annotations

import os
import socket
from pathlib import Path
from urllib.parse import urlsplit

from tests.tools.emulator.helpers import eventually
from tools.lab.emulator.cloud import AwsEmulator


def list_open_files() -> set[str]:
    return {os.path.realpath(link) for link in Path("/proc/self/fd").iterdir() if link.exists()}


def test_closed_emulator_keeps_no_file_open(example: Path, tmp_path: Path) -> None:
    with AwsEmulator(example, work_dir=tmp_path) as aws:
        aws.invoke("Worker", {})  # This starts the fork server, which outlives the emulator.
    with socket.socket() as dead_node:
        before = list_open_files()
        with AwsEmulator(example, work_dir=tmp_path) as aws:
            dead_node.connect(("127.0.0.1", urlsplit(aws.endpoint_url).port))
            aws.client("ec2").describe_addresses()
            aws.invoke("Worker", {})
            environments = aws.functions.get("Worker").environments()
        # The garbage collector cannot help, because `aws` and `environments` are still in use.
        assert environments
        eventually(lambda: list_open_files() <= before, seconds=30)
