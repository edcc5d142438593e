"""What `test_known_defects.py` shares with other tests."""

from __future__ import annotations

from typing import NamedTuple

from tests.simulation.checks import Check

DECISION = "eip_arbiter.decision"


class Fix(NamedTuple):
    """A seed that fails `check` if the attribute `target` is replaced with `defect`.

    `timing` is another seed for the delays, with the same faults.
    """

    seed: int
    check: Check
    target: str
    defect: object
    timing: int = 0


FIXES = {
    "an old claim does not return the IP": Fix(
        2105,
        Check.IP_STAYS_OFF_DEAD_NODE,
        f"{DECISION}.context.DecisionContext.find_awaited_node",
        lambda *_: None,
    ),
    "only a newer report undoes a move": Fix(
        1272251,
        Check.REVERSAL_HAS_NEWER_REPORT,
        f"{DECISION}.context.DecisionContext.find_awaited_node",
        lambda *_: None,
    ),
    "a fenced node does not get the IP back": Fix(
        12100129,
        Check.REVERSAL_HAS_NEWER_REPORT,
        f"{DECISION}.context.DecisionContext.find_awaited_node",
        lambda *_: None,
        timing=4,
    ),
    "a node that awaits fencing is no confirmed outage": Fix(
        12100061,
        Check.NO_FALSE_DOWN,
        "eip_arbiter.health.outages._might_serve_in_partition",
        lambda *_: False,
        timing=1,
    ),
    "a claim without fencing does not rule fencing out": Fix(
        45,
        Check.RECORD_IS_TRUE,
        "eip_arbiter.timeline._was_fenced",
        lambda times, *_: "fenced" in times,
    ),
    "a node without quorum claims nothing": Fix(
        26291, Check.SERVING_CLONE_KEEPS_IP, "eip_agent.cluster.Cluster.must_stop_resources", False
    ),
    "a claimant must win the fence race": Fix(
        583, Check.SERVING_CLONE_KEEPS_IP, f"{DECISION}.silence.UNCLEAN_STATES", ()
    ),
    "a peer with quorum responds for the holder": Fix(
        7076,
        Check.SERVING_CLONE_KEEPS_IP,
        f"{DECISION}.silence.is_seen_by_quorate_peer",
        lambda *_: False,
    ),
    "the holder has time to notice a broken link": Fix(
        2696, Check.HEALTHY_HOLDER_KEEPS_IP, f"{DECISION}.silence.STEADY_REPORT_INTERVAL_MS", 2_000
    ),
    "a waiting fallback polls the cluster": Fix(
        1201567, Check.FALLBACK_IN_TIME, "eip_agent.rules.fallback.is_waiting", lambda _: False
    ),
}
