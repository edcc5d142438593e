"""Examples that specify what the arbiter decides in each situation.

Each YAML file holds the scenarios for one rule, and `scenarios.py` describes their format. To test
a change to a rule, add a scenario. docs/internals/rules.md shows one scenario per rule.
"""
