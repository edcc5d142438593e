AWSTemplateFormatVersion: "2010-09-09"
Description: >-
  EIP Arbiter in Slack, by Amazon Q Developer in chat applications (the former AWS Chatbot). Authorize your Slack
  workspace once in its console first. docs/monitoring.md says how to deploy this.

Parameters:
  SlackWorkspaceId:
    Type: String
    AllowedPattern: "[0-9A-Z]{1,255}"
    Description: From the console of Amazon Q Developer in chat applications, such as T0123ABCD
  SlackChannelId:
    Type: String
    AllowedPattern: "[A-Za-z0-9]{1,255}"
    Description: The end of the channel's link in Slack, such as C0123ABCD
  AlertTopicArn:
    Type: String
    AllowedPattern: "arn:aws[a-z-]*:sns:[a-z0-9-]+:[0-9]{12}:[A-Za-z0-9_-]+"
    Description: The output of that name of the arbiter's stack. The channel gets its alarms
  BusName:
    Type: String
    AllowedPattern: "[A-Za-z0-9._/-]{1,256}"
    Description: The output of that name of the arbiter's stack. The channel gets its events
  RunbookUrl:
    Type: String
    Default: ""
    AllowedPattern: "|https?://[!$-;=?-\\[\\]-~]+"
    MaxLength: 120
    Description: URL of your copy of docs/runbook.md. If empty, alerts name the section

Conditions:
  HasRunbookUrl: !Not [!Equals [!Ref RunbookUrl, ""]]

Resources:
  Channel:
    Type: AWS::Chatbot::SlackChannelConfiguration
    Properties:
      ConfigurationName: !Ref AWS::StackName
      SlackWorkspaceId: !Ref SlackWorkspaceId
      SlackChannelId: !Ref SlackChannelId
      SnsTopicArns: [!Ref AlertTopicArn, !Ref Events]
      IamRoleArn: !GetAtt Role.Arn
      # The most that people may do from the channel. The default is AdministratorAccess.
      GuardrailPolicies: [!Sub "arn:${AWS::Partition}:iam::aws:policy/CloudWatchReadOnlyAccess"]

  Role:
    # For the graphs of alarms.
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: {Service: chatbot.amazonaws.com}
            Action: sts:AssumeRole
      ManagedPolicyArns: [!Sub "arn:${AWS::Partition}:iam::aws:policy/CloudWatchReadOnlyAccess"]

  # Amazon Q shows alarms as they are, but a text only in its own format. The other messages of the arbiter's topic are
  # mails, and it drops them. Therefore this rule sends them again, in that format.
  Rule:
    Type: AWS::Events::Rule
    Properties:
      Description: What the EIP Arbiter announces, for Slack
      EventBusName: !Ref BusName
      EventPattern: {source: [eip-arbiter], detail: {quiet: [{exists: false}]}}
      Targets:
        - Id: Slack
          Arn: !Ref Events
          InputTransformer:
            InputPathsMap:
              message: $.detail.message
              details: $.detail.details
              command: $.detail.command
              runbook: $.detail.runbook
            InputTemplate: !Sub
              - >-
                {"version": "1.0", "source": "custom", "content": {"textType": "client-markdown",
                "title": "<message>", "description": "<details>", "nextSteps": ["`<command>`", "${Runbook}<runbook>",
                "https://${AWS::Region}.console.aws.amazon.com/cloudwatch/home?region=${AWS::Region}#dashboards:name=${BusName}-${AWS::Region}"]}}
              - Runbook: !If [HasRunbookUrl, !Sub "${RunbookUrl}#", "EIP Arbiter's file docs/runbook.md, section "]

  Events:
    Type: AWS::SNS::Topic
    Properties:
      DisplayName: EIP Arbiter for Slack

  EventsPolicy:
    Type: AWS::SNS::TopicPolicy
    Properties:
      Topics: [!Ref Events]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          # EventBridge's guide wants no condition here.
          - Effect: Allow
            Principal: {Service: events.amazonaws.com}
            Action: sns:Publish
            Resource: !Ref Events
