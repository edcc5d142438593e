"""`doctor` notices that no one receives the alerts, and the documented test alert arrives."""

from __future__ import annotations

import os
import shutil
import subprocess

import pytest

from tests.docs.pages import read_blocks
from tests.support.cli.manual_move import run_aws_cli
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.prerequisites import require
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.mailbox import Mailbox

pytestmark = pytest.mark.slow


def test_doctor_warns_about_a_topic_without_subscriptions_until_its_command_has_run(
    aws: AwsEmulator, cluster: Cluster, run: Run
) -> None:
    sns, topic = aws.client("sns", "lab"), aws.outputs["AlertTopicArn"]
    # Other tests leave their mailboxes subscribed.
    for subscription in sns.list_subscriptions_by_topic(TopicArn=topic)["Subscriptions"]:
        sns.unsubscribe(SubscriptionArn=subscription["SubscriptionArn"])
    cluster.settle_on_n1()
    lines = run("doctor", cluster.id).out.splitlines()
    (warning,) = (line for line in lines if line.startswith("Warning: The alert topic has no sub"))
    run_aws_cli(cluster, warning.partition("Run: ")[2].replace("YOUR_EMAIL", "ops@example.com"))
    assert "subscription" not in run("doctor", cluster.id).out


def test_documented_command_sends_a_test_alert(aws: AwsEmulator) -> None:
    require("awscli", available=shutil.which("aws") is not None)
    mailbox = Mailbox(aws)
    (block,) = read_blocks("monitoring.md", "Get email")
    key, secret = aws.credentials("lab")[:2]
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": "/",
        "AWS_ACCESS_KEY_ID": key,
        "AWS_SECRET_ACCESS_KEY": secret,
        "AWS_DEFAULT_REGION": aws.region,
    }
    # Older versions of the AWS CLI do not read the endpoint from the environment.
    script = f'aws() {{ command aws --endpoint-url {aws.endpoint_url} "$@"; }}\n{block.text}'
    subprocess.run(["bash", "-ec", script], env=environment, check=True, timeout=100)
    assert {email.subject for email in mailbox.receive()} == {"EIP Arbiter test alert"}
