"""Configuration files as people and editors write them, for the tests of all their readers."""

from __future__ import annotations

import functools
import re
import runpy
from pathlib import Path

from tests import ROOT

CLEAN = "[agent]\ncluster_id = web\nbus = bus\ntable = table\nstate_dir = /a#b\nfallback = on\n"


def _sub(pattern, replacement):
    return lambda text: re.sub(pattern, replacement, text, flags=re.MULTILINE).encode()


ORDINARY = {
    "clean": str.encode,
    "BOM": lambda text: text.encode("utf-8-sig"),
    "CRLF": _sub("\n", "\r\n"),
    "CR": _sub("\n", "\r"),
    "no last newline": lambda text: text.strip().encode(),
    "upper-case names": _sub(r"^\w+", lambda match: match[0].upper()),
    "upper-case section": _sub(r"^\[.*", lambda match: match[0].upper()),
    "spaces in the section": _sub(r"^\[(.*)\]", r"[ \1 ]"),
    "upper-case keyword": _sub("= on$", "= ON"),
    "tabs": _sub(" = ", "\t=\t"),
    "no spaces": _sub(" = ", "="),
    "colons": _sub(" = ", ": "),
    "all indented": _sub("^", "  "),
    "some indented": _sub("^(?=[bs])", "\t"),
    "values on the next line": _sub(" = ", " =\n    "),
    "inline #": _sub("$", "  # für uns; x = y"),
    "inline ;": _sub("$", "\t; note"),
    "trailing spaces": _sub("$", " \t"),
    "empty lines and comments": _sub("\n", "\n\n  # cluster_id = db\n"),
    "all from Windows": lambda text: text.replace("\n", " # note \r\n  ").encode("utf-8-sig"),
}
"""Each function turns a clean text into the bytes of a file with the same meaning."""
MALFORMED = {
    "double quotes": (_sub("= (.*)", r'= "\1"'), "remove the quotes"),
    "single quotes": (_sub("= (.*)", r"= '\1'"), "remove the quotes"),
    "duplicate setting": (_sub("^(cluster.*)", r"\1\n\1"), "line 3: the setting cluster"),
    "duplicate section": (lambda text: (text * 2).encode(), "] already exists"),
    "UTF-16": (lambda text: text.encode("utf-16"), "not UTF-8"),
    "Latin-1": (lambda text: f"# für\n{text}".encode("latin-1"), "not UTF-8"),
    "no section": (_sub(r"^\[.*\n", ""), "] is missing before line 1"),
    "no equals sign": (_sub(r"^(cluster\w*) =", r"\1"), "line 2 does not have the form"),
}
"""Each function breaks a clean text. Every reader's message must contain the cause."""


@functools.cache
def _build_zipapp(project: Path) -> bytes:
    return runpy.run_path(str(project / "node_agent/packaging/layout.py"))["build_zipapp"]()


def install_agent(folder: Path, config: bytes, project: Path = ROOT) -> None:
    """Write the agent's code and its settings to a folder that stands for a node."""
    (folder / "eip-agent.pyz").write_bytes(_build_zipapp(project))
    (folder / "eip-agent.conf").write_bytes(config)
