"""Saves samples of this version's reports and stored data, which later versions must still read.

Run `python -m tests.support.release_samples` for each release. The tests in `tests/unit/contract`
read the samples, and the list of the release's documented names.
"""

from __future__ import annotations

import json
from typing import Any

from eip_agent import __version__

from tests import ROOT
from tests.support.arbiter.stored_formats import CHECK_ITEM, HISTORY_ENTRY, STATE_ITEM
from tests.support.public_names import list_public_names
from tests.support.stored_samples import build_stored_samples


def build_samples() -> dict[str, Any]:
    """Return the samples by kind. The items have plain values instead of DynamoDB's types."""
    paths = sorted((ROOT / "events/accepted").glob("*.json"))
    return {
        "events": {path.stem: json.loads(path.read_text()) for path in paths},
        "state_item": STATE_ITEM,
        "check_item": CHECK_ITEM,
        "history_entry": HISTORY_ENTRY,
    }


if __name__ == "__main__":
    for folder, build in {
        "releases": build_samples,
        "releases/stored": build_stored_samples,
        "releases/names": lambda: list_public_names(ROOT),
    }.items():
        file = ROOT / f"tests/unit/contract/{folder}/{__version__}.json"
        if file.exists():  # The samples of a release never change.
            print(f"Kept {file}")  # noqa: T201
        else:
            file.parent.mkdir(exist_ok=True)
            file.write_text(json.dumps(build(), indent=1) + "\n")
            print(f"Wrote {file}")  # noqa: T201
