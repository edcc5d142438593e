AWSTemplateFormatVersion: "2010-09-09"
Description: The part of the arbiter's stack that matters to the cleanup, without any functions
Parameters:
  EnableOverlayIps: {Type: String, Default: "false"}
Resources:
  Table:
    Type: AWS::DynamoDB::Table
    Properties:
      BillingMode: PAY_PER_REQUEST
      DeletionProtectionEnabled: true
      AttributeDefinitions: [{AttributeName: pk, AttributeType: S}]
      KeySchema: [{AttributeName: pk, KeyType: HASH}]
