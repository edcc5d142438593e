"""The control plane as files for a bucket: a template, and the code it takes from there.

`sam package` would need the bucket now, and would write its name into the template. Here the
template asks for the bucket instead, so that one template is everybody's and has one checksum.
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

_CODE = {"AWS::Serverless::Function": "CodeUri", "AWS::Serverless::LayerVersion": "ContentUri"}
_BY_PIP = {"INSTALLER", "RECORD", "REQUESTED"}
"""What pip notes about an installation; each pip does it in its own way."""
_METADATA = "AWS::ServerlessRepo::Application"
_NOT_PUBLISHED = "AWS::Lambda::Url"
"""The repository refuses a template that has one.
https://docs.aws.amazon.com/serverlessrepo/latest/devguide/list-supported-resources.html
"""

Template = dict[str, Any]


def pack(built: Path, source: Path, folder: Path, version: str) -> None:
    """Writes `template.yaml`, `serverless-repository.yaml` and the code that both of them name.

    Args:
        built: the template that `sam build` wrote.
        source: the files of the commit.
        folder: where all goes.
        version: of this release.
    """
    folder.mkdir()
    template = yaml.safe_load(built.read_text())
    names = _pack_code(template, built.parent, folder)
    _dump(for_a_bucket(template, names, version), folder / "template.yaml")
    _dump(for_the_repository(template, names, version), folder / "serverless-repository.yaml")
    for name in ("LICENSE", "README.md"):
        shutil.copyfile(source / name, folder / name)


def for_a_bucket(template: Template, names: dict[str, str], version: str) -> Template:
    """The template that takes its code from a bucket, which a parameter names.

    The version is in the keys, not in the default of a parameter: an update keeps a parameter's
    value, and so would look for the new code under the old version.
    """
    prefix = f"eip-arbiter/{version}/"
    bucket = {
        "CodeBucket": {
            "Type": "String",
            "AllowedPattern": "[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]",
            "Description": "The bucket, in this region, that has this release's files",
        },
        "CodePrefix": {
            "Type": "String",
            "Default": "",
            "AllowedPattern": "([!-~]+/)?",
            "Description": f"What their keys begin with, with a slash at the end, if not {prefix}",
        },
    }
    return {
        **_with_code(
            {name: part for name, part in template.items() if name != "Metadata"},
            lambda name: {
                "Bucket": {"Ref": "CodeBucket"},
                "Key": {
                    "Fn::If": [
                        "HasCodePrefix",
                        {"Fn::Sub": f"${{CodePrefix}}{names[name]}"},
                        prefix + names[name],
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


def for_the_repository(template: Template, names: dict[str, str], version: str) -> Template:
    """The template that `sam package` and `sam publish` take; it has no function URL."""
    semantic = version.replace(".dev", "-dev.")
    about = {**template["Metadata"][_METADATA], "SemanticVersion": semantic}
    about |= {"LicenseUrl": "LICENSE", "ReadmeUrl": "README.md"}
    given_up = {
        resource["Condition"]
        for resource in template["Resources"].values()
        if resource["Type"] == _NOT_PUBLISHED
    }
    left = {
        name: resource
        for name, resource in template["Resources"].items()
        if resource["Type"] != _NOT_PUBLISHED
    }
    decided = _without(given_up, {**template, "Resources": left})
    decided["Conditions"] = {
        name: rule for name, rule in template["Conditions"].items() if name not in given_up
    }
    del decided["Parameters"]["EnableFunctionUrl"]
    return {**_with_code(decided, lambda name: names[name]), "Metadata": {_METADATA: about}}


def _without(conditions: set[str], part: Any) -> Any:
    """A part of a template as if these conditions were false."""
    if isinstance(part, list):
        return [_without(conditions, item) for item in part]
    if not isinstance(part, dict):
        return part
    choice = part.get("Fn::If")
    if choice and choice[0] in conditions:
        return _without(conditions, choice[2])
    return {name: _without(conditions, value) for name, value in part.items()}


def _with_code(template: Template, location: Callable[[str], Any]) -> Template:
    """The template with another location for the code of each function and layer."""
    resources = {}
    for name, resource in template["Resources"].items():
        key = _CODE.get(resource["Type"])
        changed = {key: location(name)} if key else {}
        resources[name] = {**resource, "Properties": {**resource["Properties"], **changed}}
    return {**template, "Resources": resources}


def _pack_code(template: Template, built: Path, folder: Path) -> dict[str, str]:
    """Packs what functions and layers consist of; by logical id, the name of the file.

    The name has the content's hash: CloudFormation updates a function if its code has another key.
    """
    names = {}
    for logical_id, resource in template["Resources"].items():
        if resource["Type"] in _CODE:
            code = (built / resource["Properties"][_CODE[resource["Type"]]]).resolve()
            content = _packed(code)
            digest = hashlib.sha256(content).hexdigest()[:16]
            names[logical_id] = f"{code.name.lower()}-{digest}.zip"
            (folder / names[logical_id]).write_bytes(content)
    return names


def _packed(code: Path) -> bytes:
    file = io.BytesIO()
    # Not compressed: what one Python's zlib makes of the same bytes differs from another's.
    with zipfile.ZipFile(file, "w", zipfile.ZIP_STORED) as archive:
        for path in sorted(code.rglob("*")):
            if path.is_file() and path.name not in _BY_PIP:
                entry = zipfile.ZipInfo(path.relative_to(code).as_posix(), (1980, 1, 1, 0, 0, 0))
                entry.external_attr = 0o644 << 16  # Lambda's user is another one than the owner
                archive.writestr(entry, path.read_bytes())
    return file.getvalue()


def _dump(template: Template, path: Path) -> None:
    path.write_text(yaml.dump(template, Dumper=_Plain, sort_keys=False, allow_unicode=True))


class _Plain(yaml.SafeDumper):
    """Without YAML's aliases, which CloudFormation does not take."""

    def ignore_aliases(self, _data: Any) -> bool:
        return True
