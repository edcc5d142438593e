"""Plays promise rounds on clusters of one size, and tells of each as it ends.

`python -m tools.lab.promises.worker SEED NUMBERS DESCRIPTOR [LOGS]`: outcomes go to the descriptor, a
line of JSON each.
"""

from __future__ import annotations

import dataclasses
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tools.lab.cluster.protocol import ClusterError
from tools.lab.promises.draw import Plan, draw
from tools.lab.promises.judge import judge
from tools.lab.promises.play import Lab, SpoiledError, lab_of, play
from tools.lab.promises.pulse import Pulse

_TRIES = 2
"""A round whose cluster is spoiled is played once more, on a new one."""

_SPOILED = (SpoiledError, ClusterError, RuntimeError, OSError, subprocess.SubprocessError)


class SlowMachineError(SpoiledError):
    """A prediction was wrong, but the machine was too slow for the result to count."""


def rounds(plans: list[Plan], logs: Path | None) -> Iterator[dict[str, Any]]:
    """Plays these in order; those that follow each other on the same kind share a cluster."""
    left = list(plans)
    replays: list[dict[str, Any]] = []
    while left:
        began = time.monotonic()
        try:
            with lab_of(left[0].kind) as lab:
                while left and left[0].kind == lab.kind:
                    began = time.monotonic()
                    told = _played(lab, left[0], logs)
                    earlier, replays = replays, []
                    yield _outcome(left.pop(0), began, {**told, "replays": earlier})
        except _SPOILED as error:
            if not left:
                return  # All was played: only the end of the last cluster went wrong.
            if len(replays) + 1 < _TRIES:
                print(f"round {left[0].number}: {error}", flush=True)
                is_slow = isinstance(error, SlowMachineError)
                replays.append({"slow_machine": is_slow, "error": str(error)})
                continue
            told, replays = {"violations": [f"spoiled: {error}"], "replays": replays}, []
            yield _outcome(left.pop(0), began, told)


def _outcome(plan: Plan, began: float, told: dict[str, Any]) -> dict[str, Any]:
    seconds = round(time.monotonic() - began, 1)
    return {"number": plan.number, "plan": str(plan), "seconds": seconds, **told}


def _played(lab: Lab, plan: Plan, logs: Path | None) -> dict[str, Any]:
    """One round, judged.

    Raises:
        SpoiledError: The cluster was not healthy before or after the run.
        SlowMachineError: A prediction was wrong while the AWS emulator responded too slowly.
    """
    with Pulse(lab.aws) as pulse:
        promise, came, granted = play(lab, plan)
    twisted = plan.twists != ("nothing",)
    violations = judge(promise, came, plan.fault, twisted=twisted)
    if violations and pulse.was_late:
        late = f"the embedded AWS needed {pulse.worst_seconds:.1f} s for an answer"
        raise SlowMachineError(f"{late}; it would have been: {violations}")
    if violations and logs is not None:
        lab.cluster.save_logs(logs / f"promise-{plan.number}")
    said = {"promise": dataclasses.asdict(promise), "came": dataclasses.asdict(came)}
    waits = [allowance.key for allowance in granted]
    return {**said, "violations": list(violations), "allowances_granted": waits}


def main() -> int:
    """Reads the command line, plays and tells."""
    seed, numbers, descriptor, *rest = sys.argv[1:]
    plans = [draw(int(seed), number) for number in json.loads(numbers)]
    with os.fdopen(int(descriptor), "w", buffering=1) as told:
        for outcome in rounds(plans, Path(rest[0]) if rest else None):
            told.write(json.dumps(outcome) + "\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
