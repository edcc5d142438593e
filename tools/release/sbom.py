"""What control plane and command consist of, in CycloneDX's words; the agent has its own list."""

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
    """Writes the list of what is in a release's folder into that folder."""
    (vendored,) = (release / "stack").glob("vendor-*.zip")
    (wheel,) = release.glob("*.whl")
    (command,) = _metadata(wheel)
    libraries = {
        vendored: [_contained(library) for library in _metadata(vendored)],
        wheel: [_required(text) for text in command.get_all("Requires-Dist", [])],
    }
    files = [wheel, *sorted((release / "stack").iterdir())]
    moment = time.gmtime(int(os.environ["SOURCE_DATE_EPOCH"]))
    licenses = [{"license": {"id": "Apache-2.0"}}]
    about = {"type": "application", "name": "eip-arbiter", "version": version}
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {
            "timestamp": time.strftime("%Y-%m-%dT%H:%M:%SZ", moment),
            "component": {**about, "licenses": licenses},
        },
        "components": [*chain(*libraries.values()), *map(_file, files)],
        "dependencies": [
            {"ref": path.name, "dependsOn": [library["bom-ref"] for library in found]}
            for path, found in libraries.items()
        ],
    }
    made = release / f"eip-arbiter-{version}.cdx.json"
    made.write_text(json.dumps(document, indent=1) + "\n")


def _metadata(packed: Path) -> list[Message]:
    """What each Python package in a zip file says about itself."""
    with zipfile.ZipFile(packed) as archive:
        names = sorted(n for n in archive.namelist() if n.endswith(".dist-info/METADATA"))
        return [email.message_from_bytes(archive.read(name)) for name in names]


def _contained(library: Message) -> Component:
    """Somebody else's code that is in the release."""
    # Packages name their license in the first field since 2024, and in the second one before.
    said = library["License-Expression"] or library["License"]
    part = _library(library["Name"], f"@{library['Version']}")
    return {**part, "version": library["Version"], "licenses": [{"expression": said}]}


def _required(requirement: str) -> Component:
    """What pip installs with the command, in a version that is not known here."""
    (name,) = re.findall(r"^[\w.-]+", requirement)
    return {**_library(name), "description": f"pip installs {requirement}"}


def _library(name: str, version: str = "") -> Component:
    name = re.sub(r"[-_.]+", "-", name).lower()
    purl = f"pkg:pypi/{name}{version}"
    return {"type": "library", "bom-ref": purl, "name": name, "purl": purl}


def _file(path: Path) -> Component:
    digest = hashlib.sha256(path.read_bytes()).hexdigest()
    hashes = [{"alg": "SHA-256", "content": digest}]
    return {"type": "file", "bom-ref": path.name, "name": path.name, "hashes": hashes}
