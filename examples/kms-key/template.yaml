AWSTemplateFormatVersion: "2010-09-09"
Description: >-
  A customer-managed KMS key for the alerts and logs of EIP Arbiter. Deploy it in the
  arbiter's account and region, or copy its policy statements to your own key. See docs/deploy.md.

Resources:
  Key:
    Type: AWS::KMS::Key
    # Deleting the key would stop all alarm notifications and make the existing logs unreadable.
    DeletionPolicy: RetainExceptOnCreate
    UpdateReplacePolicy: Retain
    Properties:
      Description: Encrypts the alerts and logs of EIP Arbiter
      EnableKeyRotation: true
      KeyPolicy:
        Version: "2012-10-17"
        Statement:
          # This is the default statement of KMS, which lets the account's IAM policies grant access. The
          # functions, the operators and the key's administrators all get their permissions that way.
          - Sid: EnableIamPolicies
            Effect: Allow
            Principal: {AWS: !Sub "arn:${AWS::Partition}:iam::${AWS::AccountId}:root"}
            Action: kms:*
            Resource: "*"
          - Sid: AllowLogGroups
            Effect: Allow
            Principal: {Service: !Sub "logs.${AWS::Region}.amazonaws.com"}
            Action: [kms:Decrypt, kms:DescribeKey, kms:Encrypt, kms:GenerateDataKey*, kms:ReEncrypt*]
            Resource: "*"
            Condition:
              ArnLike:
                kms:EncryptionContext:aws:logs:arn: !Sub arn:${AWS::Partition}:logs:${AWS::Region}:${AWS::AccountId}:log-group:*
          # Without this statement, the deployment succeeds, but alarm notifications are never delivered.
          - Sid: AllowAlarmsToPublish
            Effect: Allow
            Principal: {Service: cloudwatch.amazonaws.com}
            Action: [kms:Decrypt, kms:GenerateDataKey*]
            Resource: "*"
            Condition: {StringEquals: {aws:SourceAccount: !Ref AWS::AccountId}}
          # Only examples/alerts/chat.yaml needs this statement. It restricts the topic instead of the source,
          # because aws:SourceAccount and aws:SourceArn are not supported when EventBridge publishes to an
          # encrypted topic: https://docs.aws.amazon.com/sns/latest/dg/sns-key-management.html
          - Sid: AllowRulesToPublish
            Effect: Allow
            Principal: {Service: events.amazonaws.com}
            Action: [kms:Decrypt, kms:GenerateDataKey*]
            Resource: "*"
            Condition:
              ArnLike:
                kms:EncryptionContext:aws:sns:topicArn: !Sub arn:${AWS::Partition}:sns:${AWS::Region}:${AWS::AccountId}:*

Outputs:
  KmsKeyArn:
    Description: "Value for the parameter `KmsKeyArn` of the EIP Arbiter and Slack stacks"
    Value: !GetAtt Key.Arn
