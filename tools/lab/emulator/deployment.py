"""Types shared by the functions that create a stack's resources."""

from __future__ import annotations

import dataclasses
import hashlib
from typing import TYPE_CHECKING, Any

from tools.lab.emulator.alarms import Alarms
from tools.lab.emulator.assumptions import Assumptions
from tools.lab.emulator.functions import Functions
from tools.lab.emulator.intrinsics import TemplateError
from tools.lab.emulator.runtime import FunctionSpec

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from pathlib import Path


@dataclasses.dataclass(frozen=True, slots=True)
class Resource:
    """A deployed resource with its `Ref` value, `Fn::GetAtt` attributes and resolved properties."""

    type: str
    ref: str
    attributes: Mapping[str, str]
    properties: Mapping[str, Any]


@dataclasses.dataclass(frozen=True, slots=True)
class StackContext:
    """A stack's name, and the account and services that it is deployed to."""

    name: str
    account_id: str
    region: str
    endpoint_url: str
    client: Callable[[str], Any]
    functions: Functions
    alarms: Alarms
    variables: Callable[[FunctionSpec], Mapping[str, str]]
    log: Callable[[str], None]
    assumptions: Assumptions
    exports: dict[str, str] = dataclasses.field(default_factory=dict)
    """The exports of all stacks in the account, by name."""
    function_roles: dict[str, str] = dataclasses.field(default_factory=dict)
    """Maps each function name to the ARN of its role."""
    policies: dict[str, list[Any]] = dataclasses.field(default_factory=dict)
    """Maps each role ARN to its inline policies."""
    table_policies: dict[str, list[Any]] = dataclasses.field(default_factory=dict)
    """Maps each table's name to the statements of its resource policy."""
    bus_policies: dict[str, list[Any]] = dataclasses.field(default_factory=dict)
    """Maps each event bus's name to the statements of its resource policy."""
    role_names: dict[str, str] = dataclasses.field(default_factory=dict)
    """Maps each instance profile's ARN and each instance's ID to the name of its role."""

    def arn(self, service: str, resource: str) -> str:
        """Return the ARN of a resource in this account and Region."""
        return f"arn:aws:{service}:{self.region}:{self.account_id}:{resource}"

    def generate_name(self, logical_id: str) -> str:
        """Return a physical name in CloudFormation's format, but with a deterministic suffix."""
        suffix = hashlib.sha256(f"{self.name}/{logical_id}".encode()).hexdigest()[:12]
        return f"{self.name}-{logical_id}-{suffix}"


@dataclasses.dataclass(frozen=True, slots=True)
class ResourceRequest:
    """A request to create, update or delete one resource."""

    locate_code: Callable[[Mapping[str, Any]], tuple[Path, tuple[Path, ...]]]
    context: StackContext
    logical_id: str
    type: str
    properties: dict[str, Any]
    former: Mapping[str, Any] = dataclasses.field(default_factory=dict)
    """The properties before an update."""

    def name(self, property_name: str) -> str:
        """Return the name set in `property_name`, or a generated name if it is not set."""
        return str(
            self.properties.get(property_name) or self.context.generate_name(self.logical_id)
        )

    def allow_only(self, *allowed: str) -> None:
        """Raise TemplateError for any other property, so that none is silently ignored."""
        if unknown := set(self.properties) - set(allowed):
            raise TemplateError(
                f"{self.logical_id}: {sorted(unknown)} of {self.type} not supported"
            )

    def call(self, service: str, operation: str, **arguments: Any) -> Any:
        """Call the emulator's API, converting the arguments to the types that it expects."""
        client = self.context.client(service)
        model = client.meta.service_model
        shape = model.operation_model(client.meta.method_to_api_mapping[operation]).input_shape
        return getattr(client, operation)(**_coerce_to_shape(shape, arguments))


def _coerce_to_shape(shape: Any, value: Any) -> Any:
    if shape.type_name == "structure" and isinstance(value, dict):
        return {
            k: _coerce_to_shape(shape.members[k], v) if k in shape.members else v
            for k, v in value.items()
        }
    if shape.type_name == "list" and isinstance(value, list):
        return [_coerce_to_shape(shape.member, item) for item in value]
    if isinstance(value, str):
        if shape.type_name in {"integer", "long"}:
            return int(value)
        if shape.type_name in {"double", "float"}:
            return float(value)
        if shape.type_name == "boolean":
            return value.lower() == "true"
    return str(value) if shape.type_name == "string" and not isinstance(value, str) else value


RefAndAttributes = tuple[str, dict[str, str]]
