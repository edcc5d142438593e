"""An AWS emulator that runs the real template and functions locally, without an AWS account.

Start with `cloud.AwsEmulator`. This file imports nothing, so that the metadata service (`python -m
tools.lab.emulator.imds`) starts quickly.

The template, the function code, the Lambda runtime client (`awslambdaric`), boto3 and the wire
protocols are real. Moto provides DynamoDB, EC2, IAM, SQS, SNS and CloudWatch in memory, with some
corrections. This package implements CloudFormation, EventBridge delivery, the Lambda control plane,
and small fakes of S3 and Systems Manager. Unsupported operations return an error.

Only the age of a signature is verified. The only permissions that are evaluated from policies are
those for moving an Elastic IP and for using the key of an encrypted topic. See
`docs/internals/aws-assumptions.md` for the other differences from AWS.
"""
