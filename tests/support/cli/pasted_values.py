"""What `test_pasted_values.py` shares with other tests."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest


@pytest.fixture(params=["UTC0", "CET-1CEST", "ChST-10", "<-0330>3:30", "AAA-10BBB,M10.1.0,M4.1.0"])
def time_zone(request: pytest.FixtureRequest) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", request.param)
        time.tzset()
        yield
    time.tzset()
