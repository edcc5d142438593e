AWSTemplateFormatVersion: "2010-09-09"
Description: >-
  An experiment of AWS Fault Injection Service: EC2 refuses the arbitration function each AssociateAddress,
  as it refused everybody in me-central-1 on 1 March 2026. No other role notices. See docs/internals/testing.md.

Parameters:
  ArbitrationRole:
    Type: String
    AllowedPattern: "[\\w+=,.@-]{1,64}"
    Description: The arbitration function's role, by its name; docs/internals/testing.md has the command that tells it
  Duration:
    Type: String
    Default: PT15M
    AllowedPattern: "PT[1-9][0-9]{0,2}M"
    Description: How long EC2 refuses, from PT1M to PT720M

Resources:
  ExperimentTemplate:
    Type: AWS::FIS::ExperimentTemplate
    Properties:
      Description: EC2 refuses the EIP Arbiter each AssociateAddress
      RoleArn: !GetAtt ExperimentRole.Arn
      StopConditions: [{Source: none}]
      Tags: {Name: !Ref AWS::StackName}
      Targets:
        Arbiter:
          ResourceType: aws:iam:role
          ResourceArns: [!Sub "arn:${AWS::Partition}:iam::${AWS::AccountId}:role/${ArbitrationRole}"]
          SelectionMode: ALL
      Actions:
        Refuse:
          ActionId: aws:fis:inject-api-unavailable-error
          Parameters:
            service: ec2
            operations: AssociateAddress
            percentage: "100"
            duration: !Ref Duration
          Targets: {Roles: Arbiter}

  ExperimentRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: {Service: fis.amazonaws.com}
            Action: sts:AssumeRole
            Condition: {StringEquals: {"aws:SourceAccount": !Ref AWS::AccountId}}
      Policies:
        - PolicyName: refuse
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: fis:InjectApiUnavailableError
                Resource: !Sub "arn:${AWS::Partition}:fis:${AWS::Region}:${AWS::AccountId}:experiment/*"

Outputs:
  Experiment:
    Description: For aws fis start-experiment --experiment-template-id
    Value: !Ref ExperimentTemplate
