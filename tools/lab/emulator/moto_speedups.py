"""Patches that make moto and botocore faster without changing any request or response.

The tests spend more CPU time in moto than in the product. The patches depend on the pinned
versions, so keep only those that prevent a timeout, or that save about 3 % or more of the
integration tests' CPU time. The machine's speed varies, so run the tests with and without a patch
at the same time to measure that.
"""

# ruff: noqa: SLF001 - moto has no public hooks for these changes

from __future__ import annotations

import functools
from typing import Any

from botocore import auth
from botocore.client import ClientCreator
from moto.core import responses
from moto.core.parse import BaseJSONParser
from moto.core.serialize import BaseJSONSerializer
from moto.dynamodb.comparisons import ConditionExpressionParser
from moto.dynamodb.parsing import expressions
from moto.sns.models import Subscription

_CACHED_EXPRESSIONS = 4096


def install() -> None:
    """Apply all patches. Call this once in each process."""
    _cache_action_names(responses)
    _cache_expressions(ConditionExpressionParser, expressions)
    _cache_condition_trees(ConditionExpressionParser)
    _pass_attribute_values_through(BaseJSONParser, BaseJSONSerializer)
    _cache_client_methods(ClientCreator)
    _share_signing_key(Subscription)
    # If awscrt is installed, botocore signs with it, which is slower for small requests.
    auth.AUTH_TYPE_MAPS["v4"] = auth.SigV4Auth


def _cache_action_names(module: Any) -> None:
    """List the methods of each service once. EC2 has several hundred."""
    module.method_names_from_class = functools.cache(module.method_names_from_class)


def _cache_client_methods(creator: Any) -> None:
    """Build botocore's API methods once for each AWS service, instead of once for each client."""
    original = creator._create_methods
    methods: dict[str, dict[str, Any]] = {}

    def create_methods(self: Any, model: Any) -> dict[str, Any]:
        if model.service_name not in methods:
            methods[model.service_name] = original(self, model)
        return dict(methods[model.service_name])  # Botocore adds to the result.

    creator._create_methods = create_methods


def _share_signing_key(subscription_class: Any) -> None:
    """Generate one RSA key in advance, and sign all SNS messages with it.

    Moto generates a key for each subscription during its first `Publish` call. That can take longer
    than a Lambda function waits for SNS, and the function's retry would send a duplicate email.
    """
    subscription_class._private_key = subscription_class._private_key.func(None)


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
