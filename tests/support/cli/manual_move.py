"""What `test_manual_move.py` shares with other tests."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess

from tests.support.cluster_driver import Cluster
from tests.support.prerequisites import require


def run_aws_cli(cluster: Cluster, command: str) -> None:
    """Run an AWS CLI command as an operator with EC2 permissions."""
    require("awscli", available=shutil.which("aws") is not None)
    key, secret = cluster.aws.credentials("lab")[:2]
    credentials = {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": secret}
    subprocess.run(
        [*shlex.split(command), "--endpoint-url", cluster.aws.endpoint_url],
        env={"PATH": os.environ["PATH"], "HOME": "/", **credentials},
        check=True,
        timeout=60,
    )
