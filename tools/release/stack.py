"""Packaging of the stack as a template and code archives that users upload to their own bucket.

`sam package` needs the bucket at build time and writes its name into the template. The released
template has a parameter for the bucket instead, so all users get the same file and checksum.
"""

from __future__ import annotations

import hashlib
import io
import shutil
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import yaml

_CODE_PROPERTIES = {
    "AWS::Serverless::Function": "CodeUri",
    "AWS::Serverless::LayerVersion": "ContentUri",
}
_PIP_RECORDS = {"INSTALLER", "RECORD", "REQUESTED"}
"""Installation records that vary between pip versions, and so are excluded from the archives."""

Template = dict[str, Any]


def pack(built: Path, source: Path, folder: Path, version: str) -> None:
    """Write `template.yaml`, the code archives that it uses, and the license.

    Args:
        built: The template that `sam build` wrote.
        source: The exported source tree.
        folder: The output folder, which must not exist yet.
        version: The release version.
    """
    folder.mkdir()
    template = yaml.safe_load(built.read_text())
    archives = _pack_code(template, built.parent, folder)
    _dump(build_bucket_template(template, archives, version), folder / "template.yaml")
    shutil.copyfile(source / "LICENSE", folder / "LICENSE")


def build_bucket_template(template: Template, archives: dict[str, str], version: str) -> Template:
    """Return a template that loads its code from the bucket in the parameter CodeBucket.

    The version is part of the object keys and not of a parameter default. A stack update keeps
    parameter values, so it would otherwise search for the new code under the old version.
    """
    prefix = f"eip-arbiter/{version}/"
    bucket = {
        "CodeBucket": {
            "Type": "String",
            "AllowedPattern": "[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]",
            "Description": "S3 bucket in this Region that contains the release files",
        },
        "CodePrefix": {
            "Type": "String",
            "Default": "",
            "AllowedPattern": "([!-~]+/)?",
            "Description": f"Key prefix of the files, ending in a slash. If empty, uses {prefix}",
        },
    }
    return {
        **_set_code_locations(
            template,
            lambda name: {
                "Bucket": {"Ref": "CodeBucket"},
                "Key": {
                    "Fn::If": [
                        "HasCodePrefix",
                        {"Fn::Sub": f"${{CodePrefix}}{archives[name]}"},
                        prefix + archives[name],
                    ]
                },
            },
        ),
        "Parameters": bucket | template["Parameters"],
        "Conditions": {
            "HasCodePrefix": {"Fn::Not": [{"Fn::Equals": [{"Ref": "CodePrefix"}, ""]}]},
            **template["Conditions"],
        },
    }


def _set_code_locations(template: Template, location: Callable[[str], Any]) -> Template:
    """Return the template with the code of each function and layer at `location(logical_id)`."""
    resources = {}
    for name, resource in template["Resources"].items():
        key = _CODE_PROPERTIES.get(resource["Type"])
        changed = {key: location(name)} if key else {}
        resources[name] = {**resource, "Properties": {**resource["Properties"], **changed}}
    return {**template, "Resources": resources}


def _pack_code(template: Template, built: Path, folder: Path) -> dict[str, str]:
    """Write an archive for each function and layer, and return the file names by logical ID.

    Each name includes a content hash, because CloudFormation only updates code if its key changes.
    """
    archives = {}
    for logical_id, resource in template["Resources"].items():
        if resource["Type"] in _CODE_PROPERTIES:
            code = (built / resource["Properties"][_CODE_PROPERTIES[resource["Type"]]]).resolve()
            content = build_archive(code)
            digest = hashlib.sha256(content).hexdigest()[:16]
            archives[logical_id] = f"{code.name.lower()}-{digest}.zip"
            (folder / archives[logical_id]).write_bytes(content)
    return archives


def build_archive(code: Path) -> bytes:
    """Return a reproducible zip file of the folder of a function or a layer."""
    file = io.BytesIO()
    # Compression would break reproducibility, because its output depends on the zlib version.
    with zipfile.ZipFile(file, "w", zipfile.ZIP_STORED) as archive:
        for path in sorted(code.rglob("*")):
            if path.is_file() and path.name not in _PIP_RECORDS:
                entry = zipfile.ZipInfo(path.relative_to(code).as_posix(), (1980, 1, 1, 0, 0, 0))
                entry.external_attr = 0o644 << 16  # Lambda does not run as the file's owner.
                archive.writestr(entry, path.read_bytes())
    return file.getvalue()


def _dump(template: Template, path: Path) -> None:
    path.write_text(yaml.dump(template, Dumper=_NoAliasDumper, sort_keys=False, allow_unicode=True))


class _NoAliasDumper(yaml.SafeDumper):
    """A YAML dumper that writes no aliases, because CloudFormation rejects them."""

    def ignore_aliases(self, _data: Any) -> bool:
        return True
