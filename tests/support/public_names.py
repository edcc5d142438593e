"""Lists the names in a checkout that users' programs and configurations can depend on.

The reference pages are generated from the code, and the sample responses are compared with the real
ones, so a name that is read from them exists in the product.
"""

import ast
import json
import re
from collections.abc import Iterator
from pathlib import Path

import yaml

_CODE = re.compile(r"`([^`]+)`")


def list_public_names(root: Path) -> list[str]:
    """Return each name after its kind, such as "eip-arbiter join: --node"."""
    sources = _list_commands, _list_tables, _list_variables, _list_json_keys
    return sorted({f"{kind}: {name}" for source in sources for kind, name in source(root)})


def _read_sections(path: Path) -> Iterator[tuple[str, list[str]]]:
    for section in re.split(r"(?m)^#+ ", path.read_text())[1:]:
        heading, *lines = section.splitlines()
        yield heading, lines


def _list_commands(root):
    """Yield the commands, their options and the exit codes of both programs."""
    for heading, lines in _read_sections(root / "docs/reference/cli.md"):
        if not heading.startswith("eip-"):
            continue
        yield "command", heading
        for line in lines:
            if code := re.match(r"\| (\d+) \|", line):
                yield heading, code[1]
            elif line.startswith("- "):
                spans = _CODE.findall(line)[: None if "Shared options" in line else 1]
                yield from ((heading, name) for name in _find_options(" ".join(spans)))
    # A command's list of shared options has only their first long names.
    (shared,) = (
        lines for h, lines in _read_sections(root / "docs/reference/cli.md") if "Shared" in h
    )
    for line in filter(None, shared):
        yield from (("shared option", name) for name in _find_options(_CODE.findall(line)[0]))


def _find_options(text):
    return re.findall(r"(?<![\w-])--?[a-z][\w-]*", text)


def _list_tables(root):
    """Yield the stack's parameters and outputs, and the tags, settings, events and metrics."""
    for page in ("configuration.md", "api-and-metrics.md"):
        for heading, lines in _read_sections(root / "docs/reference" / page):
            for line in lines:
                if line.startswith("| `"):
                    yield from ((heading, name) for name in _CODE.findall(line.split("|")[1]))
                elif setting := re.match(r"(\w+) = ", line):
                    yield heading, setting[1]


def _list_variables(root):
    """Yield the variables of Terraform, of Ansible and of the environment."""
    for path in root.glob("terraform/*/*.tf"):
        for kind, name in re.findall(r'(?m)^(variable|output) "(\w+)"', path.read_text()):
            yield f"terraform/{path.parent.name} {kind}", name
    role = yaml.safe_load((root / "roles/eip_agent/meta/argument_specs.yml").read_text())
    yield from (("Ansible variable", name) for name in role["argument_specs"]["main"]["options"])
    for path in (*root.glob("cli/src/**/*.py"), *root.glob("node_agent/src/**/*.py")):
        names = re.findall(r'"(EIP_(?:ARBITER|AGENT)_[A-Z_]*)"', path.read_text())
        yield from (("environment variable", name) for name in names)


def _list_json_keys(root):
    """Yield the keys of the API's requests and responses, and those of the events."""
    schemas = [root / "layers/core/python/eip_arbiter/api/request.schema.json"]
    schemas += (path for path in root.glob("events/*.schema.json") if "report" not in path.name)
    for path in schemas:
        yield from ((path.name, key) for key in _list_properties(json.loads(path.read_text())))
    for path in root.glob("events/invoke/*.json"):
        yield "API action", json.loads(path.read_text())["action"]
    for heading, lines in _read_sections(root / "events/invoke/README.md"):
        for block in re.findall(r"(?s)```json\n(.*?)```", "\n".join(lines)):
            yield from ((f"sample of {heading}", key) for key in _list_keys(json.loads(block)))
    module = ast.parse((root / "layers/contract/python/eip_contract/responses.py").read_text())
    for node in ast.walk(module):
        if isinstance(node, ast.AnnAssign):
            yield "key of a response", node.target.id


def _list_properties(schema):
    if isinstance(schema, dict):
        yield from schema.get("properties", ())
    if isinstance(schema, (dict, list)):
        for child in schema.values() if isinstance(schema, dict) else schema:
            yield from _list_properties(child)


def _list_keys(value, path=""):
    if isinstance(value, list):
        for child in value:
            yield from _list_keys(child, f"{path}[]")
    elif isinstance(value, dict):
        for key, child in value.items():
            yield f"{path}.{key}"
            yield from _list_keys(child, f"{path}.{key}")
