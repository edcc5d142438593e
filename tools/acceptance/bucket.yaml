AWSTemplateFormatVersion: "2010-09-09"
Description: EIP Arbiter acceptance test, the bucket for the functions' code and the agent's installer

Resources:
  Bucket:
    Type: AWS::S3::Bucket

Outputs:
  BucketName:
    Value: !Ref Bucket
