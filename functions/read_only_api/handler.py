"""The function's handler. Keep all code in the layers, which CloudFormation updates together."""

from eip_arbiter.entry_points.read_only_api import lambda_handler

__all__ = ["lambda_handler"]
