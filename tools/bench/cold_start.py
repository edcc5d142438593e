"""The cold start of the arbitration function, compared with a program that only loads boto3."""

from __future__ import annotations

import os
import statistics
import subprocess
import sys
import time

from tests import ROOT
from tools.lab.emulator.translate import translate

_REGION = "eu-central-1"
_SOURCE_FOLDERS = ("functions/arbitration", "layers/contract/src", "layers/core/src")
_PROGRAMS = {
    "function_ms": "import handler",
    "baseline_ms": "import boto3; boto3.client('dynamodb'); boto3.client('ec2')",
}


def measure_cold_start(runs: int) -> dict[str, float]:
    """Return the median time that each program takes in a new interpreter."""
    environment = _build_environment()
    durations_ms: dict[str, list[float]] = {name: [] for name in _PROGRAMS}
    for _ in range(runs):
        # The programs alternate, so that a change in the machine's load affects both.
        for name, code in _PROGRAMS.items():
            started_at = time.perf_counter()
            subprocess.run([sys.executable, "-c", code], env=environment, check=True)
            durations_ms[name].append((time.perf_counter() - started_at) * 1000)
    return {name: round(statistics.median(values), 1) for name, values in durations_ms.items()}


def _build_environment() -> dict[str, str]:
    """Return the function's environment variables, with placeholders for AWS resources."""
    translation = translate(ROOT / "template.yaml", {}, _REGION)
    function = translation.template["Resources"]["Arbitration"]["Properties"]
    variables = {}
    for name, value in function["Environment"]["Variables"].items():
        if isinstance(value, dict):
            variables[name] = str(translation.parameters.get(value.get("Ref", ""), "bench"))
        else:
            variables[name] = str(value)
    return {
        **os.environ,
        **variables,
        "PYTHONPATH": os.pathsep.join(str(ROOT / folder) for folder in _SOURCE_FOLDERS),
        "TOPIC_ARN": f"arn:aws:sns:{_REGION}:123456789012:alerts",
        "AWS_DEFAULT_REGION": _REGION,
        "AWS_ACCESS_KEY_ID": "unused",
        "AWS_SECRET_ACCESS_KEY": "unused",
        "AWS_ENDPOINT_URL": "http://127.0.0.1:9",
    }
