"""A subscriber of the stack's topic: the mails as they are delivered, and their commands."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import uuid
from dataclasses import dataclass

from tools.lab.deployment import ROOT
from tools.lab.emulator.cloud import AwsEmulator


@dataclass(frozen=True)
class Email:
    """One message of the topic."""

    subject: str
    text: str

    @property
    def commands(self) -> list[str]:
        """The lines that a person would paste."""
        return [line for line in self.text.splitlines() if line.startswith("eip-arbiter ")]


class Mailbox:
    """Gets all that is published from now on."""

    def __init__(self, aws: AwsEmulator) -> None:
        name, self._sqs = f"mailbox-{uuid.uuid4().hex}", aws.client("sqs", "looks")
        self._url = self._sqs.create_queue(QueueName=name)["QueueUrl"]
        aws.client("sns", "looks").subscribe(
            TopicArn=aws.outputs["AlertTopicArn"],
            Protocol="sqs",
            Endpoint=f"arn:aws:sqs:{aws.region}:{aws.account_id}:{name}",
        )

    def receive(self) -> list[Email]:
        """What has come since the last call."""
        found, queue = list[Email](), {"QueueUrl": self._url}
        while some := self._sqs.receive_message(**queue, MaxNumberOfMessages=10).get("Messages"):
            for message in some:
                self._sqs.delete_message(**queue, ReceiptHandle=message["ReceiptHandle"])
                body = json.loads(message["Body"])
                found.append(Email(body.get("Subject", ""), body["Message"]))
        return found


def run_cli_process(aws: AwsEmulator, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Runs `eip-arbiter` as an operator."""
    key, secret = aws.credentials("operator")
    environment = {
        "PATH": os.environ["PATH"],
        "PYTHONPATH": str(ROOT / "cli" / "src"),
        "AWS_ENDPOINT_URL": aws.endpoint_url,
        "AWS_DEFAULT_REGION": aws.region,
        "AWS_ACCESS_KEY_ID": key,
        "AWS_SECRET_ACCESS_KEY": secret,
    }
    command = [sys.executable, "-m", "eip_arbiter_cli", *arguments]
    return subprocess.run(
        command, env=environment, capture_output=True, text=True, check=False, timeout=200
    )
