"""Tools that run the whole project on one machine. None of this code is deployed."""

import gc

# Moto and botocore keep about a million long-lived objects. With the default thresholds, the
# garbage collector scans them repeatedly, and each scan stalls the AWS emulator.
gc.set_threshold(10_000, 5, 1_000)
