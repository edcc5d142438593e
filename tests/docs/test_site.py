"""Tests that the documentation site builds without broken links and works offline."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests import ROOT
from tests.docs.pages import DOCS

pytestmark = pytest.mark.timeout(360)

EXTERNAL_RESOURCE = re.compile(r'<(?:script|img|link)[^>]*(?:src|href)="(?:https?:)?//')


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build the site. A link to a missing file or heading fails the build."""
    directory = tmp_path_factory.mktemp("site")
    result = subprocess.run(
        [sys.executable, "-m", "sphinx", "-q", "-W", "--keep-going", "-c", DOCS, ROOT, directory],
        capture_output=True, text=True, check=False, timeout=300,
    )  # fmt: skip
    assert (result.returncode, result.stderr) == (0, ""), result.stderr
    return directory


def test_front_page_links_to_every_page(site: Path) -> None:
    front_page = (site / "index.html").read_text()
    for page in [*DOCS.rglob("*.md"), ROOT / "SECURITY.md"]:
        assert f'href="{page.relative_to(ROOT).with_suffix(".html")}"' in front_page


def test_committed_man_pages_match_their_markdown_source(site: Path, tmp_path: Path) -> None:
    command = [sys.executable, "-m", "sphinx", "-q", "-W", "-b", "man", "-d", f"{site}/.doctrees"]
    subprocess.run([*command, "-c", str(DOCS), str(ROOT), str(tmp_path)], check=True, timeout=300)
    built, committed = (
        {page.name: page.read_text() for page in directory.iterdir()}
        for directory in (tmp_path, ROOT / "node_agent/man")
    )
    assert built == committed, "The man pages are outdated. Run: make docs"


def test_linked_source_file_is_copied_into_the_site(site: Path) -> None:
    page = (site / "docs/security.html").read_text()
    (path,) = re.findall(r'href="\.\./(_downloads/\w+/service-control-policy\.json)"', page)
    assert (site / path).read_bytes() == (
        ROOT / "examples/service-control-policy.json"
    ).read_bytes()


def test_pages_load_no_external_resources(site: Path) -> None:
    pages = list(site.rglob("*.html"))
    assert len(pages) > 20
    for page in pages:
        assert not EXTERNAL_RESOURCE.search(page.read_text()), page.name


def test_search_index_is_a_script_that_loads_without_a_server(site: Path) -> None:
    assert '"search.html"' in (site / "index.html").read_text()
    index = (site / "searchindex.js").read_text()
    assert index.startswith("Search.setIndex(")
    assert '"docs/runbook"' in index
