"""Everything that runs the project on one machine: nothing in here is deployed."""

import gc

# Moto and botocore keep a million objects for good. By default Python would search them for
# garbage over and over, and stall the emulated AWS each time.
gc.set_threshold(10_000, 5, 1_000)
