AWSTemplateFormatVersion: "2010-09-09"
Description: >-
  EIP Arbiter: a role in the account that owns the route tables of a shared VPC. The functions of the
  arbiter's stack, in another account, change the tagged tables with it. See docs/overlay-ip.md.

Parameters:
  ArbiterAccount:
    Type: String
    AllowedPattern: "[0-9]{12}"
    Description: The account of the arbiter's stack
  ArbiterStack:
    Type: String
    Default: eip-arbiter
    AllowedPattern: "[A-Za-z][A-Za-z0-9-]{0,127}"
    Description: The name of the arbiter's stack. IAM shortens long names, so give the beginning that its roles have

Resources:
  Role:
    Type: AWS::IAM::Role
    Properties:
      Description: The EIP Arbiter's functions change routes with it
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          # By their names: as principals, the roles would have to exist before this one, and a stack
          # that is made again would have others.
          - Effect: Allow
            Principal: {AWS: !Sub "arn:${AWS::Partition}:iam::${ArbiterAccount}:root"}
            Action: sts:AssumeRole
            Condition:
              ArnLike:
                aws:PrincipalArn:
                  - !Sub arn:${AWS::Partition}:iam::${ArbiterAccount}:role/${ArbiterStack}-ArbitrationRole-*
                  - !Sub arn:${AWS::Partition}:iam::${ArbiterAccount}:role/${ArbiterStack}-ApiRole-*
                  - !Sub arn:${AWS::Partition}:iam::${ArbiterAccount}:role/${ArbiterStack}-ReconcilerRole-*
      Policies:
        - PolicyName: routes
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: [ec2:DescribeRouteTables, ec2:GetManagedPrefixListEntries]
                Resource: "*"
              - Effect: Allow
                Action: [ec2:ReplaceRoute, ec2:CreateRoute]
                Resource: !Sub arn:${AWS::Partition}:ec2:${AWS::Region}:${AWS::AccountId}:route-table/*
                Condition: {"Null": {"aws:ResourceTag/eip-arbiter:routes": "false"}}

Outputs:
  RouteTablesRole:
    Description: "The parameter `RouteTablesRole` of the arbiter's stack"
    Value: !GetAtt Role.Arn
