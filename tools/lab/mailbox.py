"""An operator's tools: a mailbox that receives the stack's alerts, and the CLI."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import uuid
from dataclasses import dataclass

from tools.lab import CLI_PATHS
from tools.lab.emulator.cloud import AwsEmulator


@dataclass(frozen=True)
class Email:
    """One message from the alert topic."""

    subject: str
    text: str

    @property
    def commands(self) -> list[str]:
        """The commands that the message suggests. Each follows a line that ends with a colon."""
        return re.findall(r":\n(.+)", self.text)

    @property
    def headlines(self) -> list[str]:
        """The first line of each section. One email can contain several notifications."""
        return [section.partition("\n")[0] for section in self.text.split("\n\n----\n\n")]


class Mailbox:
    """Receives all alerts that are published after its creation."""

    def __init__(self, aws: AwsEmulator) -> None:
        name, self._sqs = f"mailbox-{uuid.uuid4().hex}", aws.client("sqs", "observer")
        self._url = self._sqs.create_queue(QueueName=name)["QueueUrl"]
        aws.client("sns", "observer").subscribe(
            TopicArn=aws.outputs["AlertTopicArn"],
            Protocol="sqs",
            Endpoint=f"arn:aws:sqs:{aws.region}:{aws.account_id}:{name}",
        )

    def receive(self) -> list[Email]:
        """Return the emails that have arrived since the last call."""
        emails, queue = list[Email](), {"QueueUrl": self._url}
        while batch := self._sqs.receive_message(**queue, MaxNumberOfMessages=10).get("Messages"):
            for message in batch:
                self._sqs.delete_message(**queue, ReceiptHandle=message["ReceiptHandle"])
                body = json.loads(message["Body"])
                emails.append(Email(body.get("Subject", ""), body["Message"]))
        return emails


def run_cli_process(aws: AwsEmulator, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run `eip-arbiter` in a subprocess with an operator's credentials."""
    key, secret = aws.credentials("operator")
    environment = {
        "PATH": os.environ["PATH"],
        "PYTHONPATH": os.pathsep.join(CLI_PATHS),
        "AWS_ENDPOINT_URL": aws.endpoint_url,
        "AWS_DEFAULT_REGION": aws.region,
        "AWS_ACCESS_KEY_ID": key,
        "AWS_SECRET_ACCESS_KEY": secret,
    }
    command = [sys.executable, "-m", "eip_arbiter_cli", *arguments]
    return subprocess.run(
        command, env=environment, capture_output=True, text=True, check=False, timeout=200
    )
