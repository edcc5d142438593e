"""The cold start of the arbitration function, compared with a program that only loads boto3."""

from __future__ import annotations

import re
import shutil
import statistics
import subprocess
import sys
import sysconfig
import tempfile
from importlib import metadata
from pathlib import Path

from tests import ROOT
from tools.lab.emulator.translate import translate

_REGION = "eu-central-1"
_PROGRAMS = {
    "function_ms": "import handler",
    "baseline_ms": "import boto3; [boto3.client(name) for name in ('dynamodb', 'ec2')]",
}
_PRINT_CPU_MS = "import time; print(time.process_time() * 1000)"
_RUNTIME_PACKAGES = ("boto3", "botocore", "dateutil", "jmespath", "s3transfer", "urllib3")
"""boto3 and its dependencies, which Lambda's runtime provides."""


def measure_cold_start(runs: int) -> dict[str, float]:
    """Return the median CPU time from the start of Lambda's Python to the end of each program.

    Neither program waits for the network. CPU time depends less on other load than elapsed time.
    """
    durations_ms: dict[str, list[float]] = {name: [] for name in _PROGRAMS}
    with tempfile.TemporaryDirectory(prefix="eip-arbiter-bench-") as name:
        folder = Path(name)
        shutil.copy(ROOT / "functions/arbitration/handler.py", folder)
        paths = f"{_install_layers(folder)}:{_install_runtime(folder)}"
        environment = {**_build_environment(), "PYTHONPATH": paths}
        for _ in range(runs):
            # The programs alternate, so that a change in the machine's load affects both.
            for program, code in _PROGRAMS.items():
                # -B caches no bytecode, as on Lambda's read-only file system. -S hides the packages
                # that are installed on this machine.
                command = [sys.executable, "-B", "-S", "-c", f"{code}; {_PRINT_CPU_MS}"]
                output = subprocess.check_output(command, cwd=folder, env=environment)
                durations_ms[program].append(float(output))
    return {name: round(statistics.median(values), 1) for name, values in durations_ms.items()}


def _install_layers(folder: Path) -> Path:
    """Copy the layers' packages without bytecode, and return their import path."""
    target, ignore = folder / "opt", shutil.ignore_patterns("__pycache__")
    for layer in ROOT.glob("layers/*/python"):
        shutil.copytree(layer, target, ignore=ignore, dirs_exist_ok=True)
    # The development environment has the same versions as the Powertools layer.
    pins = (ROOT / "layers/powertools/requirements.txt").read_text()
    for package in re.findall(r"^([\w-]+)==", pins, re.MULTILINE):
        for file in metadata.files(package) or ():
            if file.suffix == ".py":
                (target / file).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(str(file.locate()), target / file)
    return target


def _install_runtime(folder: Path) -> Path:
    """Copy and precompile boto3, and return its import path.

    Without bytecode for boto3, both programs would be slower, and their ratio would look better.
    """
    runtime = folder / "runtime"
    runtime.mkdir()
    packages = [Path(sysconfig.get_path("purelib"), name) for name in _RUNTIME_PACKAGES]
    subprocess.run(["cp", "-R", *packages, runtime], check=True)
    subprocess.run([sys.executable, "-I", "-m", "compileall", "-q", runtime], check=True)
    return runtime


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
        **variables,
        "ROUTES_ROLE": "",
        "TOPIC_ARN": f"arn:aws:sns:{_REGION}:123456789012:alerts",
        "AWS_DEFAULT_REGION": _REGION,
        "AWS_ACCESS_KEY_ID": "unused",
        "AWS_SECRET_ACCESS_KEY": "unused",
        "AWS_ENDPOINT_URL": "http://127.0.0.1:9",
    }
