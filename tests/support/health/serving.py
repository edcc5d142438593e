"""What `test_serving.py` shares with other tests."""

from __future__ import annotations

from dataclasses import replace

from eip_contract.address import Phase
from eip_contract.service import ServiceInstance, ServiceReport, ServiceState

from tests.support.builders import N2, NOW
from tests.support.health.problems import n1, n2

ON_N2 = ServiceReport((ServiceInstance("n2", ServiceState.RUNNING),))
SEEN_ON_N2 = replace(ON_N2, active_on=("n2",))
IDLE_N1 = n1(state="stopped", service=SEEN_ON_N2)
ACTIVE_N2 = n2(state="started", service=SEEN_ON_N2, pending_claims=("eip",))
MOVING = {"holder": N2, "phase": Phase.MOVING, "changed_at_ms": NOW - 20_000}
