"""Tools that run the whole project on one machine. None of this code is deployed."""

import gc
import sys
from pathlib import Path

# The emulator gives the nodes the same IAM policy as `eip-arbiter join` does.
sys.path.append(str(Path(__file__).parents[2] / "cli" / "src"))

# Moto and botocore keep about a million long-lived objects. With the default thresholds, the
# garbage collector scans them repeatedly, and each scan stalls the AWS emulator.
gc.set_threshold(10_000, 5, 1_000)
