AWSTemplateFormatVersion: "2010-09-09"
Description: >-
  EIP Arbiter on a pager that takes PagerDuty's Events API v2: one alert for each problem, which closes by itself, and a
  heartbeat. docs/monitoring.md says how to deploy this.

Parameters:
  BusName:
    Type: String
    AllowedPattern: "[A-Za-z0-9._/-]{1,256}"
    Description: The output of that name of the arbiter's stack
  AlertTopicArn:
    Type: String
    AllowedPattern: "arn:aws[a-z-]*:sns:[a-z0-9-]+:[0-9]{12}:[A-Za-z0-9_-]+"
    Description: The output of that name of the arbiter's stack
  RoutingKey:
    Type: String
    NoEcho: true # it is in the rules, where whoever may read them sees it
    AllowedPattern: "[A-Za-z0-9]{32}"
    Description: The integration key for the Events API v2
  HeartbeatUrl:
    Type: String
    NoEcho: true
    AllowedPattern: "https://[!-~]+"
    Description: A URL outside this region that pages when it gets no POST for 90 s
  AlarmsUrl:
    Type: String
    NoEcho: true # it contains the pager's key
    AllowedPattern: "https://[!-~]+"
    Description: The URL of the pager's integration with Amazon CloudWatch, for the alarms about the arbiter itself
  EventsUrl:
    Type: String
    Default: https://events.pagerduty.com/v2/enqueue
    AllowedPattern: "https://[!-~]+"
    Description: Where the pager takes events
  RunbookUrl:
    Type: String
    Default: ""
    AllowedPattern: "|https?://[!$-;=?-\\[\\]-~]+"
    MaxLength: 120
    Description: URL of your copy of docs/runbook.md. If empty, alerts name the section

Conditions:
  HasRunbookUrl: !Not [!Equals [!Ref RunbookUrl, ""]]

Resources:
  # The key opens the alert, finds it again, and closes it. Problems of severity info do not page.
  Critical:
    Type: AWS::Events::Rule
    Properties:
      EventBusName: !Ref BusName
      EventPattern: {source: [eip-arbiter], detail-type: [Problem Opened], detail: {severity: [critical]}}
      Targets:
        - Id: Pager
          Arn: !GetAtt Pager.Arn
          RoleArn: !GetAtt Role.Arn
          InputTransformer:
            InputPathsMap:
              key: $.detail.key
              cluster: $.detail.cluster_id
              message: $.detail.message
              details: $.detail.details
              command: $.detail.command
              runbook: $.detail.runbook
            InputTemplate: !Sub
              - >-
                {"routing_key": "${RoutingKey}", "event_action": "trigger", "dedup_key": "${AWS::Region}/${BusName}/<key>",
                "payload": {"summary": "<message>", "source": "<cluster>", "severity": "critical",
                "custom_details": {"details": "<details>", "run": "<command>", "runbook": "${Runbook}<runbook>",
                "dashboard": "https://${AWS::Region}.console.aws.amazon.com/cloudwatch/home?region=${AWS::Region}#dashboards:name=${BusName}-${AWS::Region}"}}}
              - Runbook: !If [HasRunbookUrl, !Sub "${RunbookUrl}#", "EIP Arbiter's file docs/runbook.md, section "]

  Warning:
    # The same but for the severity: CloudFormation knows no YAML aliases.
    Type: AWS::Events::Rule
    Properties:
      EventBusName: !Ref BusName
      EventPattern: {source: [eip-arbiter], detail-type: [Problem Opened], detail: {severity: [warning]}}
      Targets:
        - Id: Pager
          Arn: !GetAtt Pager.Arn
          RoleArn: !GetAtt Role.Arn
          InputTransformer:
            InputPathsMap:
              key: $.detail.key
              cluster: $.detail.cluster_id
              message: $.detail.message
              details: $.detail.details
              command: $.detail.command
              runbook: $.detail.runbook
            InputTemplate: !Sub
              - >-
                {"routing_key": "${RoutingKey}", "event_action": "trigger", "dedup_key": "${AWS::Region}/${BusName}/<key>",
                "payload": {"summary": "<message>", "source": "<cluster>", "severity": "warning",
                "custom_details": {"details": "<details>", "run": "<command>", "runbook": "${Runbook}<runbook>",
                "dashboard": "https://${AWS::Region}.console.aws.amazon.com/cloudwatch/home?region=${AWS::Region}#dashboards:name=${BusName}-${AWS::Region}"}}}
              - Runbook: !If [HasRunbookUrl, !Sub "${RunbookUrl}#", "EIP Arbiter's file docs/runbook.md, section "]

  Resolved:
    Type: AWS::Events::Rule
    Properties:
      EventBusName: !Ref BusName
      EventPattern: {source: [eip-arbiter], detail-type: [Problem Resolved]}
      Targets:
        - Id: Pager
          Arn: !GetAtt Pager.Arn
          RoleArn: !GetAtt Role.Arn
          InputTransformer:
            InputPathsMap: {key: $.detail.key}
            InputTemplate: !Sub >-
              {"routing_key": "${RoutingKey}", "event_action": "resolve", "dedup_key": "${AWS::Region}/${BusName}/<key>"}

  HeartbeatRule:
    Type: AWS::Events::Rule
    Properties:
      EventBusName: !Ref BusName
      EventPattern: {source: [eip-arbiter], detail-type: [Heartbeat]}
      Targets:
        - Id: Heartbeat
          Arn: !GetAtt Heartbeat.Arn
          RoleArn: !GetAtt Role.Arn
          Input: "{}"
          # A late one would say that the arbiter is there when it may not be.
          RetryPolicy: {MaximumEventAgeInSeconds: 60, MaximumRetryAttempts: 2}

  Alarms:
    Type: AWS::SNS::Subscription
    Properties:
      TopicArn: !Ref AlertTopicArn
      Protocol: https
      Endpoint: !Ref AlarmsUrl
      # The other messages of the topic are mails.
      FilterPolicyScope: MessageBody
      FilterPolicy: {AlarmName: [{exists: true}]}

  Pager:
    Type: AWS::Events::ApiDestination
    Properties:
      ConnectionArn: !GetAtt Connection.Arn
      HttpMethod: POST
      InvocationEndpoint: !Ref EventsUrl

  Heartbeat:
    Type: AWS::Events::ApiDestination
    Properties:
      ConnectionArn: !GetAtt Connection.Arn
      HttpMethod: POST
      InvocationEndpoint: !Ref HeartbeatUrl

  Connection:
    # EventBridge wants some authorization, although the keys are in the body and in the URL.
    Type: AWS::Events::Connection
    Properties:
      AuthorizationType: API_KEY
      AuthParameters:
        ApiKeyAuthParameters: {ApiKeyName: X-Sender, ApiKeyValue: !Ref BusName}

  Role:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: {Service: events.amazonaws.com}
            Action: sts:AssumeRole
            Condition: {StringEquals: {aws:SourceAccount: !Ref AWS::AccountId}}
      Policies:
        - PolicyName: page
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: events:InvokeApiDestination
                Resource: [!GetAtt Pager.Arn, !GetAtt Heartbeat.Arn]
