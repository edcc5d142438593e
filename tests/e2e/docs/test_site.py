"""`make site`: every page is in the navigation, no link is broken, and the site works offline."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from tests import ROOT
from tests.support.prerequisites import require

SPHINX = ROOT / ".venv/bin/sphinx-build"
_FROM_ELSEWHERE = re.compile(r'<(?:script|img|link)[^>]*(?:src|href)="(?:https?:)?//')


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    require("Sphinx (make .venv/.dev)", available=SPHINX.exists())
    made = tmp_path_factory.mktemp("site")
    done = subprocess.run(
        [SPHINX, "-q", "-W", "--keep-going", "-c", ROOT / "docs", ROOT, made],
        capture_output=True, text=True, check=False, timeout=100,
    )  # fmt: skip
    assert (done.returncode, done.stderr) == (0, "")
    return made


def test_the_front_page_leads_to_every_page(site: Path) -> None:
    front = (site / "index.html").read_text()
    pages = [*(ROOT / "docs").glob("*.md"), ROOT / "SECURITY.md", ROOT / "tools/spec/README.md"]
    for page in pages:
        assert f'href="{page.relative_to(ROOT).with_suffix(".html")}"' in front


def test_a_source_file_that_a_page_links_to_is_in_the_site(site: Path) -> None:
    page = (site / "docs/classic.html").read_text()
    (found, *_) = re.findall(r'href="\.\./(_downloads/\w+/template\.yaml)"', page)
    assert (site / found).read_bytes() == (ROOT / "examples/cluster/template.yaml").read_bytes()


def test_no_page_loads_anything_from_elsewhere(site: Path) -> None:
    pages = list(site.rglob("*.html"))
    assert len(pages) > 20
    for page in pages:
        assert not _FROM_ELSEWHERE.search(page.read_text()), page.name


def test_the_search_finds_a_page_without_a_server(site: Path) -> None:
    """The index is a script, which a browser loads from a file as well."""
    assert '"search.html"' in (site / "index.html").read_text()
    index = (site / "searchindex.js").read_text()
    assert index.startswith("Search.setIndex(")
    assert '"docs/runbook"' in index
