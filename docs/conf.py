# ruff: noqa: INP001 - Sphinx loads this file directly, so it is not part of a package.
"""Sphinx configuration for the documentation site and the man pages, which `make docs` builds.

The source directory is the repository root, so relative links work both on the site and on a Git
host. Sphinx copies linked source files into the site, which therefore also works offline.
"""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

NAVIGATION = {
    "Set up": [
        "docs/requirements",
        "docs/getting-started",
        "docs/two-instances",
        "docs/trial",
        "docs/other-agents",
        "docs/terraform-and-ansible",
        "docs/network",
        "docs/overlay-ip",
        "docs/databases",
        "docs/deploy",
        "docs/leave",
    ],
    "Operate": [
        "docs/operations",
        "docs/changes",
        "docs/upgrade",
        "docs/monitoring",
        "docs/runbook",
    ],
    "Understand": ["docs/how-it-works", "docs/demo", "docs/faq", "docs/security"],
    "Reference": [
        "docs/reference/cli",
        "docs/reference/configuration",
        "docs/reference/api-and-metrics",
        "docs/man/eip-agent.8",
        "docs/man/eip-agent.conf.5",
        "docs/limits",
        "docs/glossary",
        "events/invoke/README",
        "roles/eip_agent/README",
        "terraform/cluster/README",
        "terraform/control-plane/README",
        "CHANGELOG",
        "SECURITY",
    ],
    "Contribute": [
        "CONTRIBUTING",
        "docs/internals/architecture",
        "docs/internals/reasons",
        "docs/internals/switchover",
        "docs/internals/aws-assumptions",
        "docs/internals/testing",
        "docs/internals/benchmarks",
        "node_agent/README",
        "tools/README",
    ],
}
"""The pages in each section of the sidebar. The build fails if a page in docs/ is not listed."""

project = "EIP Arbiter"
extensions = ["myst_parser"]
root_doc = "README"
include_patterns = [
    "README.md",
    "docs/**.md",
    *(f"{page}.md" for pages in NAVIGATION.values() for page in pages),
]
exclude_patterns = [".*", "dist", "**/node_modules"]  # Scanning these directories is slow.
myst_enable_extensions = ["deflist"]
myst_heading_anchors = 4
smartquotes = False  # Otherwise, the two hyphens of an option such as --json become a dash.
highlight_language = "none"  # By default, Sphinx highlights shell commands as Python.
html_theme = "furo"
html_title = "EIP Arbiter"
html_static_path = ["site.css"]
html_css_files = ["site.css"]
html_copy_source = False
html_show_copyright = False

man_pages = [
    (
        "docs/man/eip-agent.8",
        "eip-agent",
        "keep an AWS floating IP on the active node of a Pacemaker cluster",
        [],
        8,
    ),
    (
        "docs/man/eip-agent.conf.5",
        "eip-agent.conf",
        "configuration file of the EIP Arbiter node agent",
        [],
        5,
    ),
]
# The generated man pages are committed, so their date must not change with every build.
today = "2027-01-10"
copyright = ""  # noqa: A001 - Sphinx defines this name.


def setup(app: Any) -> None:
    """Register the event handlers with Sphinx."""
    app.connect("source-read", add_navigation)
    app.connect("build-finished", write_index_page)


def add_navigation(_app: Any, name: str, source: list[str]) -> None:
    """Append the navigation to README.md at build time, because a Git host cannot render it."""
    if name == root_doc:
        trees = (
            "\n".join([f"```{{toctree}}\n:hidden:\n:caption: {section}\n", *pages, "```"])
            for section, pages in NAVIGATION.items()
        )
        source[0] += "\n" + "\n\n".join(trees)


def write_index_page(app: Any, error: Exception | None) -> None:
    """Copy the front page to index.html, which web servers serve by default."""
    if error is None and app.builder.name == "html":
        shutil.copy(Path(app.outdir, "README.html"), Path(app.outdir, "index.html"))
