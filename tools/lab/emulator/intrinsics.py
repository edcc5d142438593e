"""Evaluation of CloudFormation's intrinsic functions.

This module does no I/O. The caller supplies callbacks that look up references.
"""

from __future__ import annotations

import base64
import functools
import ipaddress
import itertools
import json
import operator
import re
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

_PLACEHOLDER = re.compile(r"\$\{(!?)([^}]+)\}")
NO_VALUE = object()
"""The value of `AWS::NoValue`. A property or list item with this value is removed."""


def _split_cidr(arguments: list[Any]) -> list[str]:
    """Evaluate `Fn::Cidr`, whose arguments are a block, a subnet count and the host bits."""
    block, count, bits = ipaddress.ip_network(arguments[0]), int(arguments[1]), int(arguments[2])
    subnets = block.subnets(new_prefix=block.max_prefixlen - bits)
    return [str(subnet) for subnet in itertools.islice(subnets, count)]


# Functions that depend only on their resolved arguments.
_PLAIN_FUNCTIONS: Mapping[str, Callable[[Any], Any]] = {
    "Fn::Cidr": _split_cidr,
    "Fn::Join": lambda a: a[0].join(str(item) for item in a[1]),
    "Fn::Split": lambda a: a[1].split(a[0]),
    "Fn::Select": lambda a: a[1][int(a[0])],
    "Fn::Equals": lambda a: str(a[0]) == str(a[1]),
    "Fn::And": all,
    "Fn::Or": any,
    "Fn::Not": lambda a: not a[0],
    "Fn::Base64": lambda a: base64.b64encode(a.encode()).decode(),
    "Fn::ToJsonString": lambda a: json.dumps(a, separators=(",", ":")),
}


class TemplateError(Exception):
    """The template is invalid or uses a feature that the emulator does not support."""


class Resolver:
    """Resolves the intrinsic functions in a template's values.

    Args:
        ref: Evaluates `Ref` for a name. Raises KeyError if the name is unknown.
        get_att: Evaluates `Fn::GetAtt` for a name and attribute. Raises KeyError if unknown.
        mappings: The template's Mappings.
        conditions: The template's unresolved Conditions.
        account_functions: Additional functions that depend on the account, such as
            `Fn::ImportValue`. Each receives its resolved argument.
    """

    def __init__(
        self,
        ref: Callable[[str], Any],
        get_att: Callable[[str, str], Any],
        mappings: Mapping[str, Any],
        conditions: Mapping[str, Any],
        account_functions: Mapping[str, Callable[[Any], Any]] | None = None,
    ) -> None:
        self._ref = ref
        self._get_att = get_att
        self._mappings = mappings
        self._conditions = conditions
        self._functions = {**_PLAIN_FUNCTIONS, **(account_functions or {})}

    def resolve(self, value: Any) -> Any:
        """Return `value` with all intrinsic functions evaluated.

        Raises:
            TemplateError: An unknown function, name or attribute.
        """
        if isinstance(value, list):
            items = [self.resolve(item) for item in value]
            return [item for item in items if item is not NO_VALUE]
        if not isinstance(value, dict):
            return value
        if len(value) == 1:
            [(name, argument)] = value.items()
            if name == "Ref":
                return self._look_up(lambda: self._ref(argument), f"Ref {argument}")
            if name == "Condition" and isinstance(argument, str):
                return self.condition(argument)
            if name.startswith("Fn::"):
                return self._evaluate_function(name, argument)
        resolved = {key: self.resolve(item) for key, item in value.items()}
        return {key: item for key, item in resolved.items() if item is not NO_VALUE}

    def condition(self, name: str) -> bool:
        """Evaluate one of the template's conditions."""
        if name not in self._conditions:
            raise TemplateError(f"there is no condition {name!r}")
        return bool(self.resolve(self._conditions[name]))

    def _look_up(self, lookup: Callable[[], Any], reference: str) -> Any:
        try:
            return lookup()
        except KeyError as error:
            raise TemplateError(f"{reference}: not found") from error

    def _evaluate_function(self, name: str, argument: Any) -> Any:
        match name:
            case "Fn::GetAtt":
                path = argument.split(".", 1) if isinstance(argument, str) else argument
                return self._look_up(lambda: self._get_att(*path), f"GetAtt {'.'.join(path)}")
            case "Fn::Sub":
                return self._substitute(argument)
            case "Fn::If":
                condition, if_true, if_false = argument
                return self.resolve(if_true if self.condition(condition) else if_false)
            case "Fn::FindInMap":
                keys = [self.resolve(key) for key in argument]
                return self._look_up(
                    lambda: functools.reduce(operator.getitem, keys, self._mappings),
                    f"FindInMap {keys}",
                )
        if name not in self._functions:
            raise TemplateError(f"{name} is not supported by the emulator")
        return self._functions[name](self.resolve(argument))

    def _substitute(self, argument: Any) -> str:
        no_names: dict[str, Any] = {}
        text, names = (argument, no_names) if isinstance(argument, str) else argument

        def replace(placeholder: re.Match[str]) -> str:
            literal, name = placeholder.groups()
            if literal:
                return "${" + name + "}"
            if name in names:
                return str(self.resolve(names[name]))
            if "." in name:
                return str(self.resolve({"Fn::GetAtt": name}))
            return str(self.resolve({"Ref": name}))

        return _PLACEHOLDER.sub(replace, text)
