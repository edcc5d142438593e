"""The `eip-arbiter` command-line interface, a thin client of the control plane's API function.

The CLI makes no failover decisions. Its commands send requests to the API function, which
validates every request, and print the responses. Only `join` and `leave` also change AWS resources
directly.
"""

__version__ = "0.6.0"
