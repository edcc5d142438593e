"""Examples that specify what the arbiter decides in each situation.

Each YAML file is named after a reason, and holds the scenarios for that reason and for similar
situations with another result. `scenarios.py` describes their format. To test a change to the
ranking or the steps, add a scenario. docs/internals/reasons.md shows one scenario per reason.
"""
