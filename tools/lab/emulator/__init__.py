"""The embedded AWS: the real template and the real functions on one machine, without an account.

The way in is `lab.embedded.cloud.AwsEmulator`. This file imports nothing, so that
`python -m tools.lab.emulator.imds` starts as quickly as the standard library allows.

What is real: the template, the functions' code, the Lambda runtime client (`awslambdaric`), boto3
and the wire protocols. What is simulated: DynamoDB, EC2, SQS, SNS and CloudWatch (moto, in memory,
with corrections), EventBridge and Lambda's control plane (written here). S3 and Systems Manager are
fakes, and moto's IAM keeps roles. What is absent: permissions (but for the tags that restrict a
move) and signatures (never checked). `docs/internals/aws-assumptions.md` lists
what was taught by hand. What is not supported is answered with an error that says so.
"""
