AWSTemplateFormatVersion: "2010-09-09"
Description: The parts of the arbiter's stack that matter to the cleanup, without any functions
Parameters:
  EnableOverlayIps: {Type: String, Default: "false"}
  PermissionsBoundaryArn: {Type: String, Default: ""}
  KmsKeyArn: {Type: String, Default: ""}
Resources:
  Table:
    Type: AWS::DynamoDB::Table
    Properties:
      BillingMode: PAY_PER_REQUEST
      DeletionProtectionEnabled: true
      AttributeDefinitions: [{AttributeName: pk, AttributeType: S}]
      KeySchema: [{AttributeName: pk, KeyType: HASH}]
  Topic:
    Type: AWS::SNS::Topic
Outputs:
  AlertTopicArn: {Value: !Ref Topic}
