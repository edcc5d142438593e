"""The acceptance test, which measures EIP Arbiter in a real AWS account.

It deploys the arbiter and the example cluster, checks the AWS behavior that the arbiter relies on
but that AWS does not document, writes a report and deletes everything. It uses only boto3, the
stack outputs and the arbiter's API, so it can also run against the AWS emulator.

Start with `steps`, which lists what a run does, and `checks`, which lists what the report contains.
"""
