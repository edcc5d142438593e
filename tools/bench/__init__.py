"""The benchmarks behind docs/internals/benchmarks.md."""

# Importing `tests` also makes the shipped packages importable.
from tests import ROOT

RESULTS_FILE = ROOT / "tools/bench/results.json"
"""The latest result of each benchmark: its `date`, `machine` and `data`. `earlier` has the date and
the machine of each case that the latest run left out."""
