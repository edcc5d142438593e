"""The CycloneDX software bill of materials (SBOM) of the stack and the CLI.

The agent's SBOM is built together with its packages.
"""

from __future__ import annotations

import email
import hashlib
import json
import os
import re
import time
import zipfile
from email.message import Message
from itertools import chain
from pathlib import Path
from typing import Any

Component = dict[str, Any]


def write(release: Path, version: str) -> None:
    """Write the SBOM for the files in a release folder into that folder."""
    (vendored,) = (release / "stack").glob("powertools-*.zip")
    (wheel,) = release.glob("*.whl")
    (cli_metadata,) = _read_metadata(wheel)
    libraries = {
        vendored: [_describe_bundled_library(library) for library in _read_metadata(vendored)],
        wheel: [_describe_requirement(text) for text in cli_metadata.get_all("Requires-Dist", [])],
    }
    files = [wheel, *sorted((release / "stack").iterdir())]
    timestamp = time.gmtime(int(os.environ["SOURCE_DATE_EPOCH"]))
    licenses = [{"license": {"id": "Apache-2.0"}}]
    application = {"type": "application", "name": "eip-arbiter", "version": version}
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {
            "timestamp": time.strftime("%Y-%m-%dT%H:%M:%SZ", timestamp),
            "component": {**application, "licenses": licenses},
        },
        "components": [*chain(*libraries.values()), *map(_describe_file, files)],
        "dependencies": [
            {"ref": path.name, "dependsOn": [library["bom-ref"] for library in dependencies]}
            for path, dependencies in libraries.items()
        ],
    }
    output = release / f"eip-arbiter-{version}.cdx.json"
    output.write_text(json.dumps(document, indent=1) + "\n")


def _read_metadata(path: Path) -> list[Message]:
    """Return the metadata of each Python package in a zip file."""
    with zipfile.ZipFile(path) as archive:
        names = sorted(n for n in archive.namelist() if n.endswith(".dist-info/METADATA"))
        return [email.message_from_bytes(archive.read(name)) for name in names]


def _describe_bundled_library(library: Message) -> Component:
    """Describe a third-party library that is included in the release."""
    # License-Expression replaced License in 2024. Older packages only have the latter.
    expression = library["License-Expression"] or library["License"]
    component = _describe_library(library["Name"], f"@{library['Version']}")
    return {**component, "version": library["Version"], "licenses": [{"expression": expression}]}


def _describe_requirement(requirement: str) -> Component:
    """Describe a dependency of the CLI, whose version pip chooses during installation."""
    (name,) = re.findall(r"^[\w.-]+", requirement)
    return {**_describe_library(name), "description": f"pip installs {requirement}"}


def _describe_library(name: str, version: str = "") -> Component:
    name = re.sub(r"[-_.]+", "-", name).lower()
    purl = f"pkg:pypi/{name}{version}"
    return {"type": "library", "bom-ref": purl, "name": name, "purl": purl}


def _describe_file(path: Path) -> Component:
    digest = hashlib.sha256(path.read_bytes()).hexdigest()
    hashes = [{"alg": "SHA-256", "content": digest}]
    return {"type": "file", "bom-ref": path.name, "name": path.name, "hashes": hashes}
