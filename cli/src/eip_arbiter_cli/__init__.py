"""The operator's command `eip-arbiter`: a thin client of the control plane's API function.

Nothing is decided here. Each command sends one request and shows the answer; the arbiter checks
every request itself.
"""

__version__ = "0.3.0"
