"""Plays rounds on one real cluster, in a sandbox of its own, and tells of each as it ends.

`python -m tools.lab.random_faults.worker SIZE SEED NUMBERS DESCRIPTOR LAYOUT SECONDS OVERLAY VOTE [LOGS]`:
outcomes go to the descriptor, a line of JSON each.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import sys
import time
import traceback
from collections.abc import Iterator
from pathlib import Path

from tools.lab.cluster.protocol import ClusterError
from tools.lab.deployment import OVERLAY_IP
from tools.lab.emulator.connectivity import LAYOUTS, Layout
from tools.lab.environment import install, real_cluster
from tools.lab.faults.base import Lab
from tools.lab.limits import AllowanceLedger
from tools.lab.quorum_device import QUORUM_DEVICE_CONFIG, add_services, set_quorum_policy
from tools.lab.random_faults.execution import NotCalmError, execute_plan
from tools.lab.random_faults.invariants import find_violations
from tools.lab.random_faults.outcome import Outcome, outcome_of, to_json
from tools.lab.random_faults.plan import draw
from tools.lab.random_faults.recorder import Recorder

TOKEN_MS = 1000
_MOST_CLUSTERS = 4
"""A cluster that does not come back is a violation, and is made anew so often."""


@contextlib.contextmanager
def start_lab(
    size: int,
    layout: Layout = LAYOUTS["dual-stack"],
    *,
    overlay: bool = False,
    third_vote: str = "",
) -> Iterator[tuple[Lab, Recorder]]:
    """A fresh cluster with the product installed, and what records it.

    `overlay`: it has an overlay address beside its Elastic IP. `third_vote`: it has the third vote
    with this `no-quorum-policy`, a fake database and a clone.
    """
    overlays = {"vip": OVERLAY_IP} if overlay else None
    quorum = QUORUM_DEVICE_CONFIG if third_vote else ""
    with real_cluster(
        size, token_ms=TOKEN_MS, quorum=quorum, layout=layout, overlays=overlays
    ) as place:
        lab = Lab(install(place), place.cluster, place.aws, place.world, third_vote)
        if third_vote:
            set_quorum_policy(place.cluster, third_vote)
            add_services(place.cluster, "service" if len(place.world.resources) > 1 else "eip")
        yield lab, Recorder(lab)


def rounds(
    size: int,
    seed: int,
    numbers: list[int],
    layout: Layout,
    logs: Path | None,
    *,
    overlay: bool,
    third_vote: str,
) -> Iterator[Outcome]:
    """Plays these rounds in order; a lab that is spoiled is replaced by a new one."""
    left = list(numbers)
    for _ in range(_MOST_CLUSTERS):
        with start_lab(size, layout, overlay=overlay, third_vote=third_vote) as (lab, recorder):
            while left:
                plan, began = draw(seed, left[0], overlay=overlay), time.monotonic()
                try:
                    facts = execute_plan(lab, recorder, plan)
                except NotCalmError as error:
                    print(f"round {plan.number} could not begin: {error}", flush=True)
                    break
                left.pop(0)
                ledger = AllowanceLedger()
                violations = find_violations(facts, ledger)
                if logs is not None:
                    folder = logs / f"round-{plan.number}"
                    folder.mkdir(parents=True, exist_ok=True)
                    (folder / "history.json").write_text(facts.export)
                    if violations:
                        lab.cluster.save_logs(folder)
                yield outcome_of(
                    facts, violations, time.monotonic() - began, layout.name, ledger.used
                )
                if facts.end.trouble:
                    break
        if not left:
            return
    raise ClusterError(f"rounds {left} could not be played: the clusters did not come up")


def main() -> int:
    """Reads the command line, plays and tells."""
    size, seed, numbers, descriptor, name, seconds, overlay, vote, *rest = sys.argv[1:]
    layout = dataclasses.replace(LAYOUTS[name], new_address_seconds=float(seconds))
    logs = Path(rest[0]) if rest else None
    played = rounds(
        int(size),
        int(seed),
        json.loads(numbers),
        layout,
        logs,
        overlay=overlay == "overlay",
        third_vote=vote,
    )
    with os.fdopen(int(descriptor), "w", buffering=1) as told:
        try:
            for outcome in played:
                told.write(json.dumps(to_json(outcome)) + "\n")
        except (ClusterError, OSError):
            told.write(json.dumps({"broken": traceback.format_exc()}) + "\n")
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
