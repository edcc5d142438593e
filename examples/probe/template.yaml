AWSTemplateFormatVersion: "2010-09-09"
Transform: AWS::Serverless-2016-10-31
Description: >-
  EIP Arbiter, a look from outside: whether the Elastic IPs answer by TCP. Optional; it moves nothing.
  docs/monitoring.md says when it is worth having.

Parameters:
  Targets:
    Type: String
    # At most ten, so that one look fits the function's time.
    AllowedPattern: "([0-9]{1,3}(\\.[0-9]{1,3}){3}:[0-9]{1,5})(,[0-9]{1,3}(\\.[0-9]{1,3}){3}:[0-9]{1,5}){0,9}"
    Description: The Elastic IPs with the port of their service, as 203.0.113.10:443,203.0.113.11:25
  AlertTopicArn:
    Type: String
    AllowedPattern: "arn:aws[a-z-]*:sns:[a-z0-9-]+:[0-9]{12}:[A-Za-z0-9_-]+"
    Description: Whom to tell, such as the output of that name of the arbiter's stack

  TableName:
    Type: String
    Default: ""
    AllowedPattern: "([A-Za-z0-9_.-]{3,255})?"
    Description: >-
      The arbiter's state table, for its dashboard and history to say what was seen; empty for neither

Conditions:
  HasTable: !Not [!Equals [!Ref TableName, ""]]

Resources:
  Probe:
    Type: AWS::Serverless::Function
    Metadata: {SkipBuild: true}
    Properties:
      Description: Connects to each address, and fails where one does not answer
      CodeUri: function
      Runtime: python3.13
      Architectures: [arm64]
      Handler: handler.lambda_handler
      MemorySize: 128
      Timeout: 30
      Role: !GetAtt ProbeRole.Arn
      LoggingConfig: {LogFormat: JSON, SystemLogLevel: WARN, LogGroup: !Ref ProbeLogs}
      Environment:
        Variables:
          TARGETS: !Ref Targets
          TABLE: !Ref TableName
      # The next minute looks again.
      EventInvokeConfig: {MaximumEventAgeInSeconds: 60, MaximumRetryAttempts: 0}
      Events:
        EachMinute:
          Type: Schedule
          Properties:
            Schedule: rate(1 minute)
            RetryPolicy: {MaximumEventAgeInSeconds: 60, MaximumRetryAttempts: 0}

  ProbeLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-probe
      RetentionInDays: 30

  ProbeRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: {Service: lambda.amazonaws.com}
            Action: sts:AssumeRole
      Policies:
        - PolicyName: logs
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: [logs:CreateLogStream, logs:PutLogEvents]
                Resource: !GetAtt ProbeLogs.Arn
        - !If
          - HasTable
          - PolicyName: probe-results
            PolicyDocument:
              Version: "2012-10-17"
              Statement:
                - Effect: Allow
                  Action: dynamodb:UpdateItem
                  Resource: !Sub arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${TableName}
                  # Its own item, by which no rule decides.
                  Condition:
                    ForAllValues:StringEquals: {"dynamodb:LeadingKeys": outside}
                    "Null": {"dynamodb:LeadingKeys": "false"}
          - !Ref AWS::NoValue

  UnreachableAlarm:
    # Lambda's own metric: it costs nothing, and has data for as long as the probe looks.
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: >-
        An Elastic IP did not answer from outside in two of three minutes. The last error in the probe's log
        says which, and how. Then ask the arbiter's doctor: if all is well there, the address is where it
        belongs, and the fault is on the path (security group, network ACL, routes) or in the service.
      Namespace: AWS/Lambda
      MetricName: Errors
      Dimensions: [{Name: FunctionName, Value: !Ref Probe}]
      Statistic: Sum
      Period: 60
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      EvaluationPeriods: 3
      DatapointsToAlarm: 2
      TreatMissingData: breaching
      AlarmActions: [!Ref AlertTopicArn]
      OKActions: [!Ref AlertTopicArn]
