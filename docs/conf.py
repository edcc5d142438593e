# ruff: noqa: INP001, D103 - Sphinx reads this file by itself
"""The docs as a site: `make site` builds it with Sphinx, and README.md is its front page.

The source folder is the whole repository, so every link works here as it does on a git host. Sphinx
copies a source file that a page links to into the site, which therefore works offline.
"""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

PAGES = {
    "Tutorials": ["docs/getting-started", "docs/classic"],
    "How-to guides": [
        "docs/deploying",
        "docs/ways-in",
        "docs/nodes",
        "docs/overlay",
        "docs/third-vote",
        "docs/migration",
        "docs/leave",
        "docs/drills",
        "docs/command",
        "docs/dashboard",
        "docs/runbook",
        "docs/metrics",
        "docs/probe",
        "docs/acceptance",
        "docs/releasing",
        "SECURITY",
    ],
    "Reference": [
        "docs/operate",
        "docs/reference",
        "docs/rules",
        "docs/events",
        "docs/troubles",
        "docs/cost",
        "docs/measured",
    ],
    "Explanation": [
        "docs/concepts",
        "docs/alternatives",
        "docs/design",
        "docs/timing",
        "docs/security",
        "docs/fidelity",
        "docs/simulation",
        "docs/lab",
        "docs/found",
        "docs/code-map",
        "tools/spec/README",
    ],
    "Development": ["CONTRIBUTING", "node_agent/README"],
}
"""The navigation. A page that is not here fails the build."""

project = "EIP Arbiter"
extensions = ["myst_parser"]
root_doc = "README"
include_patterns = [
    "README.md",
    "CONTRIBUTING.md",
    "SECURITY.md",
    "docs/*.md",
    "node_agent/README.md",
    "tools/spec/README.md",
]
exclude_patterns = [".*", "dist", "**/node_modules"]  # saves a walk through them
myst_heading_anchors = 4
html_theme = "furo"
html_title = "EIP Arbiter"
html_copy_source = False
html_show_copyright = False


def setup(app: Any) -> None:
    app.connect("source-read", add_navigation)
    app.connect("build-finished", name_front_page)


def add_navigation(_app: Any, name: str, source: list[str]) -> None:
    """Adds the navigation to the front page; on a git host README.md has none of it."""
    if name == root_doc:
        trees = (
            "\n".join([f"```{{toctree}}\n:hidden:\n:caption: {kind}\n", *pages, "```"])
            for kind, pages in PAGES.items()
        )
        source[0] += "\n" + "\n\n".join(trees)


def name_front_page(app: Any, error: Exception | None) -> None:
    """Web servers and browsers look for index.html."""
    if error is None:
        shutil.copy(Path(app.outdir, "README.html"), Path(app.outdir, "index.html"))
