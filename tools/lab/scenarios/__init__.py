"""Scenarios that inject a fault, wait for the cluster to react, and measure the result.

`runner`, `context` and `results` are shared by all suites. Each other module defines one suite
and ends with its table of scenarios. To add a scenario, write a function that takes the suite's
context and add it to that table. Run a suite with `python -m tools.lab run SUITE`.
"""
