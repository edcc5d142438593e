"""What `test_remediations.py` shares with other tests."""

from __future__ import annotations

STATUS, DOCTOR = "eip-arbiter status web", "eip-arbiter doctor web"
