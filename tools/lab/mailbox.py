"""An operator's tools: a mailbox that receives the stack's alerts, and the CLI."""

from __future__ import annotations

import contextlib
import json
import os
import re
import subprocess
import sys
import textwrap
import threading
import uuid
from collections.abc import Iterator
from dataclasses import dataclass

from tools.lab import CLI_PATHS, ISOLATION_VARIABLES
from tools.lab.emulator.cloud import AwsEmulator

_POLL_INTERVAL_SECONDS = 0.5

_SUMMARY = re.compile(r"^(Interrupted for|The length of the interruption) .*\n")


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
        """The message of each notification in the email. A move's summary precedes its message."""
        sections = (_SUMMARY.sub("", each) for each in self.text.split("\n\n----\n\n"))
        return [section.partition("\n")[0] for section in sections]

    def format_quotation(self) -> str:
        """Return the subject and the text, indented for a terminal."""
        lines = textwrap.indent(f"Subject: {self.subject}\n\n{self.text}", "    | ", lambda _: True)
        return re.sub(r"(?m) +$", "", lines.rstrip())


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


@contextlib.contextmanager
def print_alerts(aws: AwsEmulator) -> Iterator[None]:
    """Print each alert that the stack sends during the block, within a second."""
    mailbox, stopped = Mailbox(aws), threading.Event()

    def print_repeatedly() -> None:
        while not stopped.wait(_POLL_INTERVAL_SECONDS):
            for email in mailbox.receive():
                print(f"\nThe arbiter has sent an alert:\n{email.format_quotation()}\n", flush=True)

    thread = threading.Thread(target=print_repeatedly, daemon=True)
    thread.start()
    try:
        yield
    finally:
        stopped.set()
        thread.join()


def run_cli_process(aws: AwsEmulator, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run `eip-arbiter` in a subprocess with an operator's credentials."""
    key, secret = aws.credentials("operator")
    environment = {
        **ISOLATION_VARIABLES,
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
