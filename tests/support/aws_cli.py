"""Runs documented commands with the real AWS CLI v2 against the AWS emulator."""

import json
import os
import shutil
import subprocess

import botocore.session

from tests.support.prerequisites import require

# The user's PATH may start with version 1 of the AWS CLI, which pip installs.
SYSTEM_PATH = f"{os.defpath}:/usr/local/bin"


def run_as_operator(aws, script, home):
    """Run a shell script whose `aws` commands call the emulator, and return its output."""
    require("awscli", available=shutil.which("aws", path=SYSTEM_PATH) is not None)
    if "lambda delete-resource-policy" in script:
        install_current_model(home, "lambda")
    key, secret = aws.credentials("operator")
    environment = {
        "PATH": SYSTEM_PATH,
        "HOME": str(home),
        "AWS_DEFAULT_REGION": aws.region,
        "AWS_ACCESS_KEY_ID": key,
        "AWS_SECRET_ACCESS_KEY": secret,
    }
    # The AWS CLI in Debian 12 is too old to read AWS_ENDPOINT_URL.
    wrapper = f'aws() {{ command aws --endpoint-url {aws.endpoint_url} "$@"; }}\n'
    command = ["bash", "-ec", wrapper + script]
    return subprocess.check_output(command, env=environment, text=True, timeout=200)


def install_current_model(home, service):
    """Teach an older AWS CLI the current operations, as `aws configure add-model` does."""
    loader = botocore.session.get_session().get_component("data_loader")
    model = loader.load_service_model(service, "service-2")
    folder = home / ".aws/models" / service / model["metadata"]["apiVersion"]
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "service-2.json").write_text(json.dumps(model))
