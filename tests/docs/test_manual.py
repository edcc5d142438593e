"""The manual describes only this release, and the product's messages point to its sections."""

import re

import pytest
from eip_agent import __version__

from tests import ROOT
from tests.docs.pages import DOCS

SHIPPED = "cli/src", "layers/core", "node_agent/src", "node_agent/packaging"


def read_messages():
    """Return the shipped source code, with each text that spans several literals joined."""
    paths = (path for folder in SHIPPED for path in (ROOT / folder).rglob("*.py"))
    return re.sub(r'"\s*\n\s*f?"', "", "\n".join(path.read_text() for path in paths))


def test_every_section_that_a_message_names_exists():
    pattern = r"'([A-Z][^'\n]+)' in (?:EIP Arbiter's file )?docs/([\w-]+\.md)"
    references = set(re.findall(pattern, read_messages()))
    assert len(references) >= 10
    for heading, page in references:
        assert f"# {heading}\n" in (DOCS / page).read_text(), (heading, page)


def test_every_section_of_the_man_page_that_a_message_names_exists():
    pattern = r"[Ss]ee ([A-Z][A-Z -]+?)(?:\. Run:| in) man eip-agent\b"
    headings = set(re.findall(pattern, read_messages()))
    assert len(headings) >= 5
    page = (DOCS / "man/eip-agent.8.md").read_text().upper()
    assert [heading for heading in headings if f"# {heading}\n" not in page] == []


@pytest.mark.parametrize("path", [ROOT / "README.md", *DOCS.rglob("*.md")], ids=lambda p: p.name)
def test_page_names_no_other_version(path):
    assert set(re.findall(r"(?<![\d.])0\.\d+\.\d+\b(?!\.\d)", path.read_text())) <= {__version__}
