"""What `test_survivors.py` shares with other tests."""

from __future__ import annotations

from typing import Any

from eip_contract.report import CheckCode

NO_DEVICE: dict[str, Any] = {"fence_checks": {"n1": CheckCode.NO_FENCE_DEVICE}}
