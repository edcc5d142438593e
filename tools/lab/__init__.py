"""Tools that run the whole project on one machine. None of this code is deployed."""

import gc
import sys
from pathlib import Path

CLI_PATHS = [
    str(Path(__file__).parents[2] / path) for path in ("cli/src", "layers/contract/python")
]
"""The folders that Python needs in order to run the CLI from a checkout."""

# The emulator gives the nodes the same IAM policy as `eip-arbiter join` does.
sys.path += CLI_PATHS

# Moto and botocore keep about a million long-lived objects. With the default thresholds, the
# garbage collector scans them repeatedly, and each scan stalls the AWS emulator.
# Do not raise the first threshold. At 500,000, single collections took almost 2 s, and the Lambda
# functions wait only 1 s for DynamoDB.
GC_THRESHOLDS = (10_000, 5, 1_000)
gc.set_threshold(*GC_THRESHOLDS)
