"""Patches that make moto faster without changing its responses.

The tests spend more CPU time in moto than in the product. Each patch removes work that a profile
showed moto to repeat for every request. The patches depend on the pinned version of moto.
"""

# ruff: noqa: SLF001 - moto has no public hooks for these changes

from __future__ import annotations

import functools
import types
from typing import Any

from botocore import useragent
from moto import backend_index
from moto.core import responses
from moto.core.serialize import BaseJSONSerializer, XFormedAttributePicker
from moto.dynamodb.comparisons import ConditionExpressionParser
from moto.dynamodb.models.dynamo_type import DynamoType
from moto.dynamodb.parsing import expressions
from moto.ec2.models.core import TaggedEC2Resource
from moto.ec2.models.tags import TagBackend

_CACHED_EXPRESSIONS = 4096


def install() -> None:
    """Apply all patches. Call this once in each process."""
    _cache_action_names(responses)
    _cache_attribute_names(XFormedAttributePicker)
    _cache_expressions(ConditionExpressionParser, expressions)
    _pass_attribute_values_through(BaseJSONSerializer)
    _look_up_tags_by_id(TaggedEC2Resource)
    _skip_query_parsing_of_json(responses)
    _convert_values_without_copying(DynamoType)
    _cache_user_agent_parts(useragent)
    # Moto tries the URL patterns of all its services in order, so put the busiest services first.
    backend_index.backend_url_patterns.sort(key=lambda entry: entry[0] not in {"dynamodb", "ec2"})


def _skip_query_parsing_of_json(module: Any) -> None:
    """Do not try to parse a JSON request body as a query string."""
    parse = module.parse_qsl
    module.parse_qsl = lambda body, **options: (
        [(body, "")] if body[0] == "{" else parse(body, **options)
    )


def _convert_values_without_copying(value_class: Any) -> None:
    """Convert a DynamoDB map to JSON without first copying it at every level of nesting."""
    original = value_class.to_regular_json

    def to_regular_json(self: Any) -> Any:
        if self.type == "M" and all(isinstance(each, value_class) for each in self.value.values()):
            return {"M": {key: each.to_regular_json() for key, each in self.value.items()}}
        return {self.type: self.value} if self.type in {"S", "N"} else original(self)

    value_class.to_regular_json = to_regular_json


def _cache_user_agent_parts(module: Any) -> None:
    """Make botocore check each part of its User-Agent header once instead of for each call."""
    sanitize = module.sanitize_user_agent_string_component
    module.sanitize_user_agent_string_component = functools.cache(sanitize)


def _cache_action_names(module: Any) -> None:
    """List the methods of each service once. EC2 has several hundred."""
    module.method_names_from_class = functools.cache(module.method_names_from_class)


def _cache_attribute_names(picker: Any) -> None:
    """Work out only once under which attribute names a model may store a response field."""
    original = picker.get_possible_keys
    names: dict[tuple[Any, ...], tuple[str, ...]] = {}

    def get_possible_keys(self: Any, context: Any) -> tuple[str, ...]:
        parent = getattr(context.shape, "parent", None)
        service = context.service_model and context.service_model.service_name
        key = (service, type(context.obj), parent and parent.name, context.shape.name, context.key)
        if key not in names:
            names[key] = tuple(dict.fromkeys(original(self, context)))
        return names[key]

    picker.get_possible_keys = get_possible_keys


def _cache_expressions(condition_parser: Any, update_module: Any) -> None:
    """Parse each DynamoDB expression once. Moto copies a syntax tree before it changes it."""
    cache = functools.lru_cache(_CACHED_EXPRESSIONS)
    lexer = condition_parser(None, None, None)
    condition_parser._lex_one_node = staticmethod(cache(lexer._lex_one_node))
    update_parser = update_module.UpdateExpressionParser
    update_parser.make = staticmethod(cache(update_parser.make))


def _pass_attribute_values_through(serializer: Any) -> None:
    """Skip the serialization of DynamoDB attribute values, which are in wire format already.

    Binary values are not supported and raise an exception.
    """
    original = serializer._serialize_type_structure

    def serialize(self: Any, serialized: Any, value: Any, shape: Any, key: str) -> None:
        if shape.name == "AttributeValue" and isinstance(value, dict):
            serialized[key] = value
        else:
            original(self, serialized, value, shape, key)

    serializer._serialize_type_structure = serialize


def _look_up_tags_by_id(resource_class: Any) -> None:
    """Read the tags of an EC2 resource without searching the tags of all other resources."""

    def get_tags(self: Any) -> list[dict[str, str]]:
        own_tags = {self.id: self.ec2_backend.tags.get(self.id, {})}
        backend_with_own_tags: Any = types.SimpleNamespace(tags=own_tags)
        return TagBackend.describe_tags(backend_with_own_tags)

    resource_class.get_tags = get_tags
