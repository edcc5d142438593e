"""Adapters for DynamoDB, EC2, EventBridge, SNS, logs and metrics.

The adapters implement the protocols that `eip_arbiter.ports` and the other packages define, so that
those packages do not depend on boto3, botocore or Powertools. `eip_arbiter.app` and the Lambda
handlers create the adapters.
"""
