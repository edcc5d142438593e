AWSTemplateFormatVersion: "2010-09-09"
Transform: AWS::Serverless-2016-10-31
Description: A small stack that exercises the main resource types of the emulator.

Parameters:
  Stage: {Type: String, Default: test, AllowedValues: [test, live]}
  Paging: {Type: String, Default: "off", AllowedValues: ["on", "off"]}
  ListenerTimeout: {Type: Number, Default: 3, MinValue: 1, MaxValue: 10}
  Retries: {Type: Number, Default: 2}
  EventAge: {Type: Number, Default: 60}

Rules:
  PagingIsForLive:
    RuleCondition: !Equals [!Ref Paging, "on"]
    Assertions:
      - Assert: !Equals [!Ref Stage, live]
        AssertDescription: Paging may be on in the live stage only.

Conditions:
  IsLive: !Equals [!Ref Stage, live]

Globals:
  Function:
    Runtime: python3.14
    Architectures: [arm64]
    Timeout: 3
    MemorySize: 256
    LoggingConfig: {LogFormat: JSON}
    Layers: [!Ref SharedLayer, !Ref VendorLayer]
    Environment:
      Variables:
        TABLE: !Ref Table
        STAGE: !Ref Stage

Resources:
  Bus:
    Type: AWS::Events::EventBus
    Properties:
      Name: !Sub "${AWS::StackName}-bus"

  Table:
    Type: AWS::DynamoDB::Table
    Properties:
      BillingMode: PAY_PER_REQUEST
      AttributeDefinitions:
        - {AttributeName: pk, AttributeType: S}
        - {AttributeName: sk, AttributeType: S}
      KeySchema:
        - {AttributeName: pk, KeyType: HASH}
        - {AttributeName: sk, KeyType: RANGE}
      TimeToLiveSpecification: {AttributeName: expires_at, Enabled: true}
      PointInTimeRecoverySpecification: {PointInTimeRecoveryEnabled: true}
      SSESpecification: {SSEEnabled: true}

  Failed:
    Type: AWS::SQS::Queue
    Properties:
      MessageRetentionPeriod: 1209600

  SharedLayer:
    Type: AWS::Serverless::LayerVersion
    Metadata: {BuildMethod: python3.14}
    Properties:
      ContentUri: layers/shared
      CompatibleRuntimes: [python3.14]

  VendorLayer:
    Type: AWS::Serverless::LayerVersion
    Metadata: {BuildMethod: makefile}
    Properties:
      ContentUri: layers/vendor
      CompatibleRuntimes: [python3.14]

  Listener:
    Type: AWS::Serverless::Function
    Properties:
      CodeUri: functions/listener
      Handler: handler.lambda_handler
      Timeout: !Ref ListenerTimeout
      Policies:
        - DynamoDBCrudPolicy: {TableName: !Ref Table}
      EventInvokeConfig:
        MaximumEventAgeInSeconds: !Ref EventAge
        MaximumRetryAttempts: !Ref Retries
      Events:
        Reports:
          Type: EventBridgeRule
          Properties:
            EventBusName: !Ref Bus
            Pattern:
              source: [{prefix: example.node/}]
              detail-type: [Node Report]
            RetryPolicy: {MaximumEventAgeInSeconds: 60, MaximumRetryAttempts: 2}
        InstanceState:
          Type: EventBridgeRule
          Properties:
            Pattern:
              source: [aws.ec2]
              detail-type: [EC2 Instance State-change Notification]

  Worker:
    Type: AWS::Serverless::Function
    Properties:
      CodeUri: functions/worker
      Handler: handler.lambda_handler

  SenderPolicy:
    Type: AWS::IAM::ManagedPolicy
    Properties:
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Action: events:PutEvents
            Resource: !GetAtt Bus.Arn

  FailedAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      Namespace: AWS/SQS
      MetricName: ApproximateNumberOfMessagesVisible
      Dimensions: [{Name: QueueName, Value: !GetAtt Failed.QueueName}]
      Statistic: Maximum
      Period: 60
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold

  Dashboard:
    Type: AWS::CloudWatch::Dashboard
    Properties:
      DashboardName: !Sub "${AWS::StackName}"
      DashboardBody: !Sub |
        {"widgets": [{"type": "text", "x": 0, "y": 0, "width": 6, "height": 3,
          "properties": {"markdown": "${Table} in ${AWS::Region}"}}]}

  LivePager:
    Type: AWS::SNS::Topic
    Condition: IsLive

Outputs:
  BusName: {Value: !Ref Bus}
  BusArn: {Value: !GetAtt Bus.Arn}
  TableName: {Value: !Ref Table}
  Policy: {Value: !Ref SenderPolicy}
  Pager: {Condition: IsLive, Value: !Ref LivePager}
