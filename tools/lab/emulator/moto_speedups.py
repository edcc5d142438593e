"""Patches that make moto faster without changing its responses.

The tests spend more CPU time in moto than in the product. Each patch removes work that a profile
showed moto to repeat for every request. The patches depend on the pinned version of moto.
"""

# ruff: noqa: SLF001 - moto has no public hooks for these changes

from __future__ import annotations

import functools
import types
from copy import deepcopy
from typing import Any

from botocore import auth, useragent
from moto import backend_index
from moto.core import responses
from moto.core.parse import BaseJSONParser
from moto.core.serialize import BaseJSONSerializer, XFormedAttributePicker
from moto.dynamodb import responses as dynamodb_responses
from moto.dynamodb.comparisons import ConditionExpressionParser
from moto.dynamodb.models.dynamo_type import DynamoType
from moto.dynamodb.parsing import ast_nodes, expressions, validators
from moto.ec2.models import instances
from moto.ec2.models.core import TaggedEC2Resource
from moto.ec2.models.tags import TagBackend

_CACHED_EXPRESSIONS = 4096
_SCALAR_TYPES = frozenset({"S", "N", "BOOL", "NULL"})


def install() -> None:
    """Apply all patches. Call this once in each process."""
    _cache_action_names(responses)
    _cache_attribute_names(XFormedAttributePicker)
    _cache_expressions(ConditionExpressionParser, expressions)
    _cache_condition_trees(ConditionExpressionParser)
    _simplify_update_trees(ast_nodes, validators)
    _pass_attribute_values_through(BaseJSONParser, BaseJSONSerializer)
    _skip_instance_type_search(instances)
    _look_up_tags_by_id(TaggedEC2Resource)
    _skip_query_parsing_of_json(responses)
    _convert_values_without_copying(DynamoType)
    _copy_and_measure_values_directly(DynamoType)
    _convert_plain_results_directly(dynamodb_responses)
    _cache_user_agent_parts(useragent)
    # If awscrt is installed, botocore signs with it, which is slower for small requests.
    auth.AUTH_TYPE_MAPS["v4"] = auth.SigV4Auth
    # Moto tries the URL patterns of all its services in order, so put the busiest services first.
    backend_index.backend_url_patterns.sort(key=lambda entry: entry[0] not in {"dynamodb", "ec2"})


def _skip_query_parsing_of_json(module: Any) -> None:
    """Do not try to parse a JSON request body as a query string."""
    parse = module.parse_qsl
    module.parse_qsl = lambda body, **options: (
        [(body, "")] if body[0] == "{" else parse(body, **options)
    )


def _convert_values_without_copying(value_class: Any) -> None:
    """Convert a DynamoDB value to JSON without first copying it at every level of nesting."""
    original = value_class.to_regular_json

    def to_regular_json(self: Any) -> Any:
        if self.type in _SCALAR_TYPES:
            return {self.type: self.value}
        if self.type == "M" and all(isinstance(each, value_class) for each in self.value.values()):
            return {"M": {key: each.to_regular_json() for key, each in self.value.items()}}
        if self.type == "L" and all(isinstance(each, value_class) for each in self.value):
            return {"L": [each.to_regular_json() for each in self.value]}
        return original(self)

    value_class.to_regular_json = to_regular_json


def _copy_and_measure_values_directly(value_class: Any) -> None:
    """Copy a DynamoDB value without the `copy` module, and measure a map without copying it."""
    original_copy, original_size = value_class.__deepcopy__, value_class.size

    def copy(self: Any, memo: Any) -> Any:
        if self.type in _SCALAR_TYPES:
            value = self.value
        elif self.type == "M":
            value = {key: copy(each, memo) for key, each in self.value.items()}
        else:
            return original_copy(self, memo)
        result = object.__new__(value_class)
        result.type, result.value = self.type, value
        return result

    def size(self: Any) -> Any:
        if self.type == "M":
            return sum(len(key.encode()) + size(each) for key, each in self.value.items())
        return len(self.value.encode()) if self.type == "S" else original_size(self)

    value_class.__deepcopy__, value_class.size = copy, size


def _convert_plain_results_directly(module: Any) -> None:
    """Convert the strings and dictionaries in a DynamoDB result without moto's type checks."""
    original = module.dynamo_to_dict

    def convert(value: Any) -> Any:
        if type(value) is dict:
            return {key: convert(each) for key, each in value.items()}
        if type(value) is list:
            return [convert(each) for each in value]
        return value if type(value) in {str, bool} else original(value)

    module.dynamo_to_dict = convert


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


def _cache_condition_trees(parser_class: Any) -> None:
    """Parse each DynamoDB condition once, and fill in the placeholders of each request."""
    original = parser_class.parse

    class TreeParser(parser_class):  # type: ignore[misc]
        """Returns the syntax tree, and leaves the placeholders in it."""

        _lookup_expression_attribute_name = _lookup_expression_attribute_value = staticmethod(str)

        def _make_op_condition(self, node: Any) -> Any:
            return node

    @functools.lru_cache(_CACHED_EXPRESSIONS)
    def parse_tree(expression: str) -> tuple[Any, Any]:
        parser = TreeParser(expression, None, None)
        return original(parser), parser

    def fill_in(self: Any, node: Any) -> Any:
        value = node.value
        if not node.children and node.text.startswith(":"):
            value = self._lookup_expression_attribute_value(node.text)
        elif not node.children and node.text.startswith("#"):
            value = self._lookup_expression_attribute_name(node.text)
        children = [fill_in(self, child) for child in node.children]
        return self.Node(node.nonterminal, node.kind, node.text, value, children)

    def parse(self: Any) -> Any:
        if not self.condition_expression:
            return original(self)
        tree, parser = parse_tree(self.condition_expression)
        self.expr_attr_names_found += parser.expr_attr_names_found
        self.expr_attr_values_found += parser.expr_attr_values_found
        return self._make_op_condition(fill_in(self, tree))

    parser_class.parse = parse


def _simplify_update_trees(nodes: Any, validator_module: Any) -> None:
    """Copy and traverse the syntax tree of a DynamoDB update with fewer calls for each node."""

    def copy(node: Any) -> Any:
        if not isinstance(node, nodes.Node):
            return deepcopy(node)
        result = object.__new__(type(node))
        children = None if node.children is None else [copy(child) for child in node.children]
        nodes.Node.__init__(result, children)
        return result

    def traverse(self: Any, root: Any) -> Any:
        wanted = self.nodes_to_be_processed()

        def visit(node: Any, index: int) -> Any:
            # `isinstance` is slow for moto's nodes, because they are abstract base classes.
            classes = type(node).__mro__
            if nodes.Node not in classes:
                return node
            parent = node.parent
            for child_index, child in enumerate(node.children or ()):
                self.pre_processing_of_child(node, child_index)
                visit(child, child_index)
            if not set(classes).isdisjoint(wanted):
                node = self.process(node)
                node.parent = parent
                if parent:
                    parent.children[index] = node
            return node

        return visit(root, -1)

    validator_module.deepcopy = copy
    nodes.DepthFirstTraverser.traverse = traverse


def _skip_instance_type_search(module: Any) -> None:
    """Do not search all offerings at each launch. `offerings` checks the instance type instead."""
    module.InstanceTypeOfferingBackend = lambda: types.SimpleNamespace(
        matches_filters=lambda *_: True
    )


def _pass_attribute_values_through(parser: Any, serializer: Any) -> None:
    """Skip the parsing and serialization of DynamoDB attribute values, which moto keeps as JSON.

    Binary values are not supported.
    """
    original_parse, original = parser._parse_structure, serializer._serialize_type_structure

    def parse(self: Any, shape: Any, value: Any) -> Any:
        return value if shape.name == "AttributeValue" else original_parse(self, shape, value)

    def serialize(self: Any, serialized: Any, value: Any, shape: Any, key: str) -> None:
        if shape.name == "AttributeValue" and isinstance(value, dict):
            serialized[key] = value
        else:
            original(self, serialized, value, shape, key)

    parser._parse_structure, serializer._serialize_type_structure = parse, serialize


def _look_up_tags_by_id(resource_class: Any) -> None:
    """Read the tags of an EC2 resource without searching the tags of all other resources."""

    def get_tags(self: Any) -> list[dict[str, str]]:
        own_tags = {self.id: self.ec2_backend.tags.get(self.id, {})}
        backend_with_own_tags: Any = types.SimpleNamespace(tags=own_tags)
        return TagBackend.describe_tags(backend_with_own_tags)

    resource_class.get_tags = get_tags
