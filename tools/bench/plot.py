"""The chart of failover times in docs/internals/benchmarks.md."""

from __future__ import annotations

import statistics
from collections.abc import Mapping
from typing import Any

import matplotlib as mpl
from matplotlib.figure import Figure

from tests import ROOT

_CHART_FILE = ROOT / "docs/images/failover-times.svg"
_TITLES = {
    "planned-stop": "Planned stop",
    "power-loss": "Power loss, Corosync token of 1000 ms",
    "power-loss/token-3000": "Power loss, Corosync token of 3000 ms",
}
_BARS = (
    ("address_seconds", "IP moved", "#2a6f97", -0.2),
    ("started_seconds", "Resource started", "#e0a458", 0.2),
)
"""The measurement, label, color and vertical offset of the two bars for each solution."""


def draw_failover_times(result: Mapping[str, Any]) -> None:
    """Write an SVG bar chart of the `elastic-ip` benchmark's result."""
    figure = Figure(figsize=(8, 6), layout="constrained")
    panels = figure.subplots(len(_TITLES), sharex=True)
    for panel, (scenario, title) in zip(panels, _TITLES.items(), strict=True):
        runs_by_solution = result["data"][scenario]
        positions = range(len(runs_by_solution))
        for measurement, label, color, offset in _BARS:
            medians = [
                statistics.median(run[measurement] for run in runs)
                for runs in runs_by_solution.values()
            ]
            centers = [position + offset for position in positions]
            bars = panel.barh(centers, medians, height=0.4, color=color, label=label)
            panel.bar_label(bars, fmt="%.1f", padding=3)
        panel.set_yticks(positions, list(runs_by_solution))
        panel.invert_yaxis()
        panel.set_title(title, loc="left")
        panel.spines[["top", "right"]].set_visible(False)
    panels[1].legend(loc="center right", frameon=False)
    panels[-1].set_xlabel(f"Median seconds after the fault (emulated AWS, {result['date']})")
    # With a fixed salt and no timestamp, the same results always produce the same file.
    with mpl.rc_context({"svg.hashsalt": "bench", "svg.fonttype": "none"}):
        figure.savefig(_CHART_FILE, metadata={"Date": None})
