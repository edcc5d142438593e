"""The acceptance test, which checks the project's assumptions in a real AWS account.

A run deploys the arbiter and the example cluster, checks the unverified assumptions in
docs/internals/aws-assumptions.md, measures three failovers, deletes everything and prints a report.
Every resource belongs to one of four CloudFormation stacks, which carry the tag of the run.

Start with `checks`, which lists what a run does, and `runner`, which runs that list.
"""
