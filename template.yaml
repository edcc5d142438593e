AWSTemplateFormatVersion: "2010-09-09"
Transform: AWS::Serverless-2016-10-31
Description: >-
  EIP Arbiter: keeps an Elastic IP on the node that Pacemaker made active, arbitrated from the region.

Metadata:
  AWS::ServerlessRepo::Application:
    Name: eip-arbiter
    Description: >-
      Keeps an Elastic IP on the active node of a Pacemaker cluster, across Availability Zones.
      A Lambda function outside the cluster decides each failover of the floating IP.
    Author: eip-arbiter
    SpdxLicenseId: Apache-2.0
    LicenseUrl: LICENSE
    ReadmeUrl: README.md
    Labels: [elastic-ip, floating-ip, failover, high-availability, pacemaker, corosync, multi-az]

Parameters:
  # Every value within the bounds keeps the timing rule of docs/timing.md.
  # CloudFormation refuses a value outside them before anything changes.
  DriftSeconds:
    Type: Number
    Default: 15
    MinValue: 15
    MaxValue: 300
    Description: Seconds after a move in which the arbiter ignores a node that reports its address as missing
  LogRetentionDays:
    Type: Number
    Default: 30
    AllowedValues: [1, 3, 5, 7, 14, 30, 60, 90, 180, 365]
    Description: Days to keep the functions' logs
  NotifyEmail:
    Type: String
    Default: ""
    AllowedPattern: "|[^@ ]+@[^@ ]+"
    Description: Email address that gets every move, every problem and every alarm. Empty for none
  RunbookUrl:
    Type: String
    Default: ""
    AllowedPattern: "|https?://[!$-~]+"
    MaxLength: 120 # an alarm's text has 1,024 characters
    Description: URL of your copy of docs/runbook.md. Alerts link to its sections. If empty, they name the section

  EnableOverlayIps:
    Type: String
    Default: "false"
    AllowedValues: ["true", "false"]
    Description: Whether the functions move overlay IPs as well - routes in tagged route tables
  RouteTablesRole:
    Type: String
    Default: ""
    AllowedPattern: "(arn:aws[a-z-]*:iam::[0-9]{12}:role/[!-~]+)?"
    Description: ARN of a role in the account that owns the route tables of a shared VPC. The functions change routes by this role

  EnableFunctionUrl:
    Type: String
    Default: "true"
    AllowedValues: ["true", "false"]
    Description: Whether nodes can send urgent reports to a Lambda function URL in addition to EventBridge. Set to false if the region or your organization does not allow function URLs
  ReservedConcurrency:
    Type: String
    Default: none
    AllowedPattern: "none|[1-9][0-9]{0,3}"
    Description: Concurrent executions reserved for the arbitration function. Use none to share the account's quota

  ReconcilerMemory:
    Type: Number
    Default: 512
    AllowedValues: [512, 1769, 3008]
    Description: Memory of the per-minute check in MB, which also sets its CPU. 512 is enough for 4,000 clusters

Conditions:
  HasEmail: !Not [!Equals [!Ref NotifyEmail, ""]]
  HasRunbookUrl: !Not [!Equals [!Ref RunbookUrl, ""]]
  HasFunctionUrl: !Equals [!Ref EnableFunctionUrl, "true"]
  HasOverlayIps: !Equals [!Ref EnableOverlayIps, "true"]
  HasRoutesRole: !Not [!Equals [!Ref RouteTablesRole, ""]]
  HasReservedConcurrency: !Not [!Equals [!Ref ReservedConcurrency, none]]

Globals:
  Function:
    Runtime: python3.13
    Architectures: [arm64]
    Handler: handler.lambda_handler
    MemorySize: 512
    Timeout: 9
    Layers: [!Ref Contract, !Ref Core, !Ref Vendor]
    LoggingConfig:
      # START, END and REPORT lines are billed by the byte and said nothing in most invocations.
      LogFormat: JSON
      SystemLogLevel: WARN
      ApplicationLogLevel: INFO
    Environment:
      Variables:
        STACK_NAME: !Ref AWS::StackName
        TABLE_NAME: !Ref Table
        BUS_NAME: !Ref Bus
        TOPIC_ARN: !Ref AlertTopic
        RUNBOOK_URL: !Ref RunbookUrl
        DRIFT_SECONDS: !Ref DriftSeconds
        ROUTES: !Ref EnableOverlayIps
        ROUTES_ROLE: !Ref RouteTablesRole

Resources:
  Bus:
    Type: AWS::Events::EventBus
    Properties:
      Name: !Ref AWS::StackName
      # Many roles have events:PutEvents on every bus, and the arbiter believes an event's source.
      Policy:
        Version: "2012-10-17"
        Statement:
          - Sid: DenyOtherPrincipals
            Effect: Deny
            Principal: "*"
            Action: events:PutEvents
            # Spelled out, because the bus and the roles name each other.
            Resource: &BusArn !Sub arn:${AWS::Partition}:events:${AWS::Region}:${AWS::AccountId}:event-bus/${AWS::StackName}
            Condition:
              "Null": {"ec2:SourceInstanceARN": "true"}
              ArnNotEquals:
                aws:PrincipalArn: [!GetAtt ArbitrationRole.Arn, !GetAtt ReconcilerRole.Arn, !GetAtt ApiRole.Arn]
          - Sid: DenyForgedEventSource
            Effect: Deny
            Principal: "*"
            Action: events:PutEvents
            Resource: *BusArn
            Condition:
              "Null": {"ec2:SourceInstanceARN": "false"}
              ForAnyValue:StringNotEquals:
                events:source: "eip-arbiter.node/${ec2:SourceInstanceARN}"

  AlertTopic:
    # Mails for people: each move, each problem and each alarm. Programs listen on the bus.
    Type: AWS::SNS::Topic
    Properties:
      DisplayName: EIP Arbiter

  AlertTopicPolicy:
    Type: AWS::SNS::TopicPolicy
    Properties:
      Topics: [!Ref AlertTopic]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Sid: AllowCloudWatchAlarms
            Effect: Allow
            Principal: {Service: cloudwatch.amazonaws.com}
            Action: sns:Publish
            Resource: !Ref AlertTopic
            Condition: {StringEquals: {aws:SourceAccount: !Ref AWS::AccountId}}

  EmailSubscription:
    Type: AWS::SNS::Subscription
    Condition: HasEmail
    Properties:
      TopicArn: !Ref AlertTopic
      Protocol: email
      Endpoint: !Ref NotifyEmail

  Table:
    Type: AWS::DynamoDB::Table
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      BillingMode: PAY_PER_REQUEST
      DeletionProtectionEnabled: true
      PointInTimeRecoverySpecification: {PointInTimeRecoveryEnabled: true}
      SSESpecification: {SSEEnabled: false}
      AttributeDefinitions:
        - {AttributeName: pk, AttributeType: S}
        - {AttributeName: sk, AttributeType: S}
      KeySchema:
        - {AttributeName: pk, KeyType: HASH}
        - {AttributeName: sk, KeyType: RANGE}
      TimeToLiveSpecification: {AttributeName: ttl, Enabled: true}

  # Without names of their own, the layers of every stack of the account would be one `Core`.
  Contract:
    Type: AWS::Serverless::LayerVersion
    Properties:
      Description: The wire contract between nodes and the control plane
      LayerName: !Sub ${AWS::StackName}-contract
      ContentUri: layers/contract
      CompatibleRuntimes: [python3.13]
      CompatibleArchitectures: [arm64]
      RetentionPolicy: Delete  # a function keeps the code of its layers
    Metadata: {BuildMethod: makefile, BuildArchitecture: arm64}

  Core:
    Type: AWS::Serverless::LayerVersion
    Properties:
      Description: The decision, its state and its moves
      LayerName: !Sub ${AWS::StackName}-core
      ContentUri: layers/core
      CompatibleRuntimes: [python3.13]
      CompatibleArchitectures: [arm64]
      RetentionPolicy: Delete  # a function keeps the code of its layers
    Metadata: {BuildMethod: makefile, BuildArchitecture: arm64}

  Vendor:
    Type: AWS::Serverless::LayerVersion
    Properties:
      Description: Third-party packages, from the lock
      LayerName: !Sub ${AWS::StackName}-vendor
      ContentUri: layers/vendor
      CompatibleRuntimes: [python3.13]
      CompatibleArchitectures: [arm64]
      RetentionPolicy: Delete  # a function keeps the code of its layers
    Metadata: {BuildMethod: makefile, BuildArchitecture: arm64}

  Arbitration:
    Type: AWS::Serverless::Function
    Metadata: {SkipBuild: true}
    Properties:
      CodeUri: functions/arbitration
      Description: Node reports in, at most one move of each address out
      Role: !GetAtt ArbitrationRole.Arn
      LoggingConfig: {LogGroup: !Ref ArbitrationLogs}
      ReservedConcurrentExecutions: !If [HasReservedConcurrency, !Ref ReservedConcurrency, !Ref AWS::NoValue]
      EventInvokeConfig:
        # An old report is worth nothing: the next one says everything again. Lambda's first retry
        # would come after a minute.
        MaximumEventAgeInSeconds: 60
        MaximumRetryAttempts: 0
        DestinationConfig:
          OnFailure: {Type: SQS, Destination: !GetAtt DeadLetters.Arn}
      Events:
        NodeReport:
          Type: EventBridgeRule
          Properties:
            EventBusName: !Ref Bus
            Pattern:
              source: [{prefix: "eip-arbiter.node/"}]
              detail-type: ["Node Report"]
            RetryPolicy: {MaximumEventAgeInSeconds: 60, MaximumRetryAttempts: 2}
            DeadLetterConfig: {Arn: !GetAtt DeadLetters.Arn}

  ArbitrationUrgent:
    # What Arbitration does, for what must not wait behind the reports that come by EventBridge, however
    # many these are: what nodes send to the URL below, and EC2's own events. Those are rare and nobody
    # repeats them, so an error of DynamoDB must not lose one: Lambda invokes again after one minute and
    # after two more. As part of Arbitration they would share its settings with the reports, each of which
    # would come again too. A word that comes so late still counts for a node that has been silent since.
    Type: AWS::Serverless::Function
    Metadata: {SkipBuild: true}
    Properties:
      CodeUri: functions/arbitration
      Description: Arbitration for what is urgent - calls by nodes, and EC2's state changes
      # The same code makes the same calls, and writes the same log.
      Role: !GetAtt ArbitrationRole.Arn
      LoggingConfig: {LogGroup: !Ref ArbitrationLogs}
      EventInvokeConfig:
        # Both waits, three invocations and some slack.
        MaximumEventAgeInSeconds: 300
        MaximumRetryAttempts: 2
        DestinationConfig:
          OnFailure: {Type: SQS, Destination: !GetAtt DeadLetters.Arn}
      Events:
        InstanceState:
          # EC2's own events come on the default bus only.
          Type: EventBridgeRule
          Properties:
            Pattern:
              source: ["aws.ec2"]
              detail-type: ["EC2 Instance State-change Notification"]
              detail: {state: ["stopping", "stopped", "shutting-down", "terminated"]}
            RetryPolicy: {MaximumEventAgeInSeconds: 300, MaximumRetryAttempts: 4}
            DeadLetterConfig: {Arn: !GetAtt DeadLetters.Arn}

  ArbitrationUrl:
    # An alarm's reports come by here as well, and are answered with the state: neither EventBridge nor
    # Lambda's asynchronous queue is between a node and its grant then. Only who signs may call.
    Type: AWS::Lambda::Url
    Condition: HasFunctionUrl
    Properties:
      AuthType: AWS_IAM
      TargetFunctionArn: !GetAtt ArbitrationUrgent.Arn

  Reconciler:
    Type: AWS::Serverless::Function
    Metadata: {SkipBuild: true}
    Properties:
      CodeUri: functions/reconciler
      Description: Each minute, finds the problems of each cluster and tells people when one begins or ends
      Role: !GetAtt ReconcilerRole.Arn
      MemorySize: !Ref ReconcilerMemory
      # It looks at one cluster after the other. A move that it carries on is bounded by the move's
      # own deadline and EC2's client time-outs, not by this.
      Timeout: 55
      LoggingConfig: {LogGroup: !Ref ReconcilerLogs}
      # The next minute looks again.
      EventInvokeConfig: {MaximumEventAgeInSeconds: 60, MaximumRetryAttempts: 0}
      Events:
        EachMinute:
          Type: Schedule
          Properties:
            Schedule: rate(1 minute)
            RetryPolicy: {MaximumEventAgeInSeconds: 60, MaximumRetryAttempts: 0}

  Api:
    Type: AWS::Serverless::Function
    Metadata: {SkipBuild: true}
    Properties:
      CodeUri: functions/api
      Description: "The operator's manual invoke: a verb in, an answer in words out"
      Role: !GetAtt ApiRole.Arn
      Timeout: 25  # it waits up to 15 s for the outcome of an order
      MemorySize: 1769  # a whole core: a person waits, and what takes less time costs no more
      LoggingConfig: {LogGroup: !Ref ApiLogs}

  Dashboard:
    Type: AWS::Serverless::Function
    Metadata: {SkipBuild: true}
    Properties:
      CodeUri: functions/dashboard
      Description: The dashboard's custom widget
      Role: !GetAtt DashboardRole.Arn
      MemorySize: 1769  # as Api
      Environment:
        Variables:
          API_FUNCTION_ARN: !GetAtt Api.Arn
      LoggingConfig: {LogGroup: !Ref DashboardLogs}

  ArbitrationLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-arbitration
      RetentionInDays: !Ref LogRetentionDays

  ReconcilerLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-reconciler
      RetentionInDays: !Ref LogRetentionDays

  ApiLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-api
      RetentionInDays: !Ref LogRetentionDays

  DashboardLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-dashboard
      RetentionInDays: !Ref LogRetentionDays

  DeadLetters:
    Type: AWS::SQS::Queue
    Properties:
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: true

  DeadLettersPolicy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref DeadLetters]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: {Service: events.amazonaws.com}
            Action: sqs:SendMessage
            Resource: !GetAtt DeadLetters.Arn
            Condition:
              StringEquals: {aws:SourceAccount: !Ref AWS::AccountId}
              ArnLike: {aws:SourceArn: !Sub "arn:${AWS::Partition}:events:${AWS::Region}:${AWS::AccountId}:rule/*"}

  ArbitrationRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument: &LambdaTrustPolicy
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
                Resource: !GetAtt ArbitrationLogs.Arn
        - PolicyName: dead-letters
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: sqs:SendMessage
                Resource: !GetAtt DeadLetters.Arn
        - &StatePolicy
          PolicyName: state
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: [dynamodb:GetItem, dynamodb:PutItem, dynamodb:UpdateItem]
                Resource: !GetAtt Table.Arn
        - &NotificationsPolicy
          PolicyName: notifications
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: events:PutEvents
                Resource: *BusArn
                Condition:
                  ForAllValues:StringEquals:
                    events:source: eip-arbiter
                    events:detail-type: Address Moved
                  # ForAllValues is true of an absent key.
                  "Null": {"events:source": "false", "events:detail-type": "false"}
              - &PublishAlertStatement
                Effect: Allow
                Action: sns:Publish
                Resource: !Ref AlertTopic
        - &AddressesPolicy
          PolicyName: addresses
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                # EC2 knows no resource for these two.
                Action: [ec2:DescribeAddresses, ec2:DescribeInstances]
                Resource: "*"
              - &MoveStatement
                Effect: Allow
                Action: [ec2:AssociateAddress, ec2:DisassociateAddress]
                Resource:
                  - !Sub arn:${AWS::Partition}:ec2:${AWS::Region}:${AWS::AccountId}:elastic-ip/*
                  - !Sub arn:${AWS::Partition}:ec2:${AWS::Region}:${AWS::AccountId}:instance/*
                  - !Sub arn:${AWS::Partition}:ec2:${AWS::Region}:${AWS::AccountId}:network-interface/*
                Condition:
                  "Null": {"aws:ResourceTag/eip-arbiter:cluster": "false"}
                  StringEqualsIfExists: {"aws:ResourceTag/eip-arbiter:stack": !Ref AWS::StackName}
              - &RoutesReadStatement !If
                - HasOverlayIps
                - Effect: Allow
                  Action: [ec2:DescribeRouteTables, ec2:GetManagedPrefixListEntries]
                  Resource: "*"
                - !Ref AWS::NoValue
              - &RouteStatement !If
                - HasOverlayIps
                - Effect: Allow
                  Action: [ec2:ReplaceRoute, ec2:CreateRoute]
                  Resource: !Sub arn:${AWS::Partition}:ec2:${AWS::Region}:${AWS::AccountId}:route-table/*
                  # A policy cannot ask for a destination: the function changes declared ones only.
                  Condition: {"Null": {"aws:ResourceTag/eip-arbiter:routes": "false"}}
                - !Ref AWS::NoValue
              - &RoutesRoleStatement !If
                - HasRoutesRole
                - Effect: Allow
                  Action: sts:AssumeRole
                  Resource: !Ref RouteTablesRole
                - !Ref AWS::NoValue

  ReconcilerRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument: *LambdaTrustPolicy
      Policies:
        - PolicyName: logs
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: [logs:CreateLogStream, logs:PutLogEvents]
                Resource: !GetAtt ReconcilerLogs.Arn
        - *StatePolicy
        - &AllClustersPolicy
          PolicyName: all-clusters
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: dynamodb:BatchGetItem
                Resource: !GetAtt Table.Arn
        - PolicyName: notifications
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: events:PutEvents
                Resource: *BusArn
                Condition:
                  ForAllValues:StringEquals:
                    events:source: eip-arbiter
                    events:detail-type: [Address Moved, Problem Opened, Problem Resolved, Heartbeat]
                  "Null": {"events:source": "false", "events:detail-type": "false"}
              - *PublishAlertStatement
        # The arbitration function's own: it compares the same tags, and a dry run answers for its moves.
        - *AddressesPolicy

  ApiRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument: *LambdaTrustPolicy
      Policies:
        - PolicyName: logs
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: [logs:CreateLogStream, logs:PutLogEvents]
                Resource: !GetAtt ApiLogs.Arn
        - *StatePolicy
        - *AllClustersPolicy
        - PolicyName: history
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: dynamodb:Query
                Resource: !GetAtt Table.Arn
        - *NotificationsPolicy
        - PolicyName: addresses
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              # It registers nobody, so it describes no instance.
              - Effect: Allow
                Action: ec2:DescribeAddresses
                Resource: "*"
              - *MoveStatement
              - *RoutesReadStatement
              - *RouteStatement
              - *RoutesRoleStatement

  DashboardRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument: *LambdaTrustPolicy
      Policies:
        - PolicyName: logs
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: [logs:CreateLogStream, logs:PutLogEvents]
                Resource: !GetAtt DashboardLogs.Arn
        - PolicyName: read-only
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: [dynamodb:BatchGetItem, dynamodb:GetItem, dynamodb:Query]
                Resource: !GetAtt Table.Arn
              # For the zones of the nodes. EC2 knows no resource for it.
              - Effect: Allow
                Action: ec2:DescribeInstances
                Resource: "*"

  OperatorPolicy:
    Type: AWS::IAM::ManagedPolicy
    Properties:
      Description: What a person needs for the command eip-arbiter and for the dashboard with its buttons
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Sid: InvokeDashboardAndApi
            Effect: Allow
            Action: lambda:InvokeFunction
            Resource: [!GetAtt Dashboard.Arn, !GetAtt Api.Arn]
          - Sid: DescribeStack
            Effect: Allow
            Action: cloudformation:DescribeStacks
            Resource: !Ref AWS::StackId
          - Sid: ViewDashboard
            Effect: Allow
            Action: cloudwatch:GetDashboard
            Resource: !Sub arn:${AWS::Partition}:cloudwatch::${AWS::AccountId}:dashboard/${CloudWatchDashboard}
          - Sid: QueryLogs
            Effect: Allow
            Action: logs:StartQuery
            Resource: [!GetAtt ArbitrationLogs.Arn, !GetAtt ApiLogs.Arn, !GetAtt ReconcilerLogs.Arn]
          # These know no resource.
          - Sid: ReadMetricsAndQueryResults
            Effect: Allow
            Action: [cloudwatch:GetMetricData, cloudwatch:ListMetrics, logs:GetQueryResults, logs:StopQuery]
            Resource: "*"

  NodePolicy:
    Type: AWS::IAM::ManagedPolicy
    Properties:
      Description: What a cluster node may do; attach it to the instances' role
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Sid: PutOwnReports
            Effect: Allow
            Action: events:PutEvents
            Resource: !GetAtt Bus.Arn
            Condition:
              ForAllValues:StringEquals:
                events:source: "eip-arbiter.node/${ec2:SourceInstanceARN}"
                events:detail-type: "Node Report"
              # ForAllValues is true of an absent key.
              "Null": {"events:source": "false", "events:detail-type": "false"}
          - Sid: ReadState
            Effect: Allow
            Action: dynamodb:GetItem
            Resource: !GetAtt Table.Arn
          # Lambda tells the function who signed. A session of this role that is no instance's could bear
          # an instance's name, so the keys must be an instance's own.
          - Sid: InvokeFunctionUrl
            Effect: Allow
            Action: lambda:InvokeFunctionUrl
            Resource: !GetAtt ArbitrationUrgent.Arn
            Condition:
              StringEquals: {"lambda:FunctionUrlAuthType": AWS_IAM}
              "Null": {"ec2:SourceInstanceARN": "false"}
          # Since October 2025 a URL asks for both. By the API the payload would be the node's own, and
          # with it whatever identity it likes.
          - Sid: InvokeOnlyViaFunctionUrl
            Effect: Allow
            Action: lambda:InvokeFunction
            Resource: !GetAtt ArbitrationUrgent.Arn
            Condition:
              Bool: {"lambda:InvokedViaFunctionUrl": "true"}
              "Null": {"ec2:SourceInstanceARN": "false"}

  # Alarms are about the arbiter itself. An alarm cannot name a cluster, so the problems of clusters are events and
  # mails. Each alarm says what is so, what to type and where the runbook says more.
  ReconcilerAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: !Sub
        - >-
          The per-minute check does not run, or does not reach all clusters, so nobody is told of their problems.
          Its log says why: EC2 or DynamoDB does not answer, or there are too many clusters for ReconcilerMemory.
          Run: aws logs tail ${ReconcilerLogs} --since 15m --region ${AWS::Region}
          Clusters: https://${AWS::Region}.console.aws.amazon.com/cloudwatch/home?region=${AWS::Region}#dashboards:name=${CloudWatchDashboard}
          Runbook: ${Runbook}the-per-minute-check-fails
        - &Runbook
          Runbook: !If [HasRunbookUrl, !Sub "${RunbookUrl}#", "EIP Arbiter's file docs/runbook.md, section "]
      Namespace: !Sub EipArbiter/${AWS::StackName}
      MetricName: Unchecked
      Dimensions: &StackDimension [{Name: Stack, Value: !Ref AWS::StackName}]
      Statistic: Maximum
      Period: 60
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      EvaluationPeriods: 3
      # That nobody looks is no calm.
      TreatMissingData: breaching
      AlarmActions: &Notify [!Ref AlertTopic]
      OKActions: *Notify

  EventsLostAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: !Sub
        - >-
          An event or a mail could not be sent, so you may have missed a problem or a move. The move itself is
          not affected. The log line "Notification was not sent" has the whole event, and the
          history has every move.
          Run: eip-arbiter list --stack ${AWS::StackName} --region ${AWS::Region}
          Clusters: https://${AWS::Region}.console.aws.amazon.com/cloudwatch/home?region=${AWS::Region}#dashboards:name=${CloudWatchDashboard}
          Runbook: ${Runbook}an-event-was-lost
        - *Runbook
      Namespace: !Sub EipArbiter/${AWS::StackName}
      MetricName: EventsLost
      Dimensions: *StackDimension
      Statistic: Sum
      Period: 60
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      # A data point that comes a minute or two late is seen too.
      EvaluationPeriods: 3
      DatapointsToAlarm: 1
      TreatMissingData: notBreaching
      AlarmActions: *Notify
      OKActions: *Notify

  ArbitrationErrorsAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: !Sub
        - >-
          The arbitration function fails. Addresses stay where they are, and there is no failover. Read its last ERROR
          lines: SettingsError names a wrong parameter, a DynamoDB error is a throttled or unreachable table. A timeout
          has no level: search for record.status = "timeout", which means a slow AWS API.
          Run: aws logs tail ${ArbitrationLogs} --since 15m --region ${AWS::Region}
          Clusters: https://${AWS::Region}.console.aws.amazon.com/cloudwatch/home?region=${AWS::Region}#dashboards:name=${CloudWatchDashboard}
          Runbook: ${Runbook}the-arbitration-function-fails
        - *Runbook
      Metrics:
        - {Id: all, Label: Errors of both functions that arbitrate, Expression: reports + urgent}
        - Id: reports
          ReturnData: false
          MetricStat:
            Period: 60
            Stat: Sum
            Metric:
              Namespace: AWS/Lambda
              MetricName: Errors
              Dimensions:
                - {Name: FunctionName, Value: !Ref Arbitration}
        - Id: urgent
          ReturnData: false
          MetricStat:
            Period: 60
            Stat: Sum
            Metric:
              Namespace: AWS/Lambda
              MetricName: Errors
              Dimensions:
                - {Name: FunctionName, Value: !Ref ArbitrationUrgent}
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      EvaluationPeriods: 3
      DatapointsToAlarm: 2
      TreatMissingData: notBreaching
      AlarmActions: *Notify
      OKActions: *Notify

  DeadLettersAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: !Sub
        - >-
          An event was given up, because its function failed or could not be invoked. The messages in the
          dead-letter queue say which and why. Fix the cause, then purge the queue. You do not need to redrive reports:
          the next one contains everything again.
          Run: aws sqs receive-message --queue-url ${DeadLetters} --max-number-of-messages 10 --region ${AWS::Region}
          Clusters: https://${AWS::Region}.console.aws.amazon.com/cloudwatch/home?region=${AWS::Region}#dashboards:name=${CloudWatchDashboard}
          Runbook: ${Runbook}an-event-is-in-the-dead-letter-queue
        - *Runbook
      Namespace: AWS/SQS
      # What comes, not what lies there: a queue that nobody has purged must not hide the next one.
      MetricName: NumberOfMessagesSent
      Dimensions: [{Name: QueueName, Value: !GetAtt DeadLetters.QueueName}]
      Statistic: Sum
      Period: 60
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      # SQS counts late for a queue that was asleep, as this one is by nature: up to 15 minutes.
      EvaluationPeriods: 30
      DatapointsToAlarm: 1
      TreatMissingData: notBreaching
      AlarmActions: *Notify
      OKActions: *Notify

  ThrottledAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: !Sub
        - >-
          Lambda had no capacity for some reports, so failovers may be late. The account's concurrent executions or
          those of ReservedConcurrency are used up. Find out which function uses them (Lambda, account-level metrics),
          and ask AWS for a higher quota: a new account has 10.
          Run: aws lambda get-account-settings --region ${AWS::Region}
          Clusters: https://${AWS::Region}.console.aws.amazon.com/cloudwatch/home?region=${AWS::Region}#dashboards:name=${CloudWatchDashboard}
          Runbook: ${Runbook}lambda-is-throttled
        - *Runbook
      Metrics:
        - {Id: all, Label: Throttles of both functions that arbitrate, Expression: reports + urgent}
        - Id: reports
          ReturnData: false
          MetricStat:
            Period: 60
            Stat: Sum
            Metric:
              Namespace: AWS/Lambda
              MetricName: Throttles
              Dimensions:
                - {Name: FunctionName, Value: !Ref Arbitration}
        - Id: urgent
          ReturnData: false
          MetricStat:
            Period: 60
            Stat: Sum
            Metric:
              Namespace: AWS/Lambda
              MetricName: Throttles
              Dimensions:
                - {Name: FunctionName, Value: !Ref ArbitrationUrgent}
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      EvaluationPeriods: 3
      DatapointsToAlarm: 2
      TreatMissingData: notBreaching
      AlarmActions: *Notify
      OKActions: *Notify

  EventsDroppedAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: !Sub
        - >-
          A function failed for an event, or an event was not delivered. The first is the usual case, and
          one error is enough (ArbitrationErrorsAlarm needs two minutes of them): search the log of the arbitration function
          for ERROR lines and timeouts. If there are none, see which metric it is. AsyncEventsDropped alone: the event
          was too old, see ThrottledAlarm. The others: somebody changed a role or a policy, so deploy the stack again.
          Run: aws cloudformation detect-stack-drift --stack-name ${AWS::StackName} --region ${AWS::Region}
          Clusters: https://${AWS::Region}.console.aws.amazon.com/cloudwatch/home?region=${AWS::Region}#dashboards:name=${CloudWatchDashboard}
          Runbook: ${Runbook}an-event-was-dropped
        - *Runbook
      # The sum of what only AWS sees. Unlike the queue's own metric, these do not sleep.
      # AsyncEventsDropped counts an event whose last attempt failed, too: for Arbitration, which is not
      # retried, each error.
      Metrics:
        # Most of these have no data most of the time. AWS documents that + takes that as 0, and not what SUM does.
        - Id: all
          Label: Events that were given up
          Expression: dropped + droppedStates + undelivered + undeliveredStates + reports + states
        - Id: dropped
          ReturnData: false
          MetricStat:
            Period: 60
            Stat: Sum
            Metric:
              Namespace: AWS/Lambda
              MetricName: AsyncEventsDropped
              Dimensions:
                - {Name: FunctionName, Value: !Ref Arbitration}
        - Id: droppedStates
          ReturnData: false
          MetricStat:
            Period: 60
            Stat: Sum
            Metric:
              Namespace: AWS/Lambda
              MetricName: AsyncEventsDropped
              Dimensions:
                - {Name: FunctionName, Value: !Ref ArbitrationUrgent}
        - Id: undelivered
          ReturnData: false
          MetricStat:
            Period: 60
            Stat: Sum
            Metric:
              Namespace: AWS/Lambda
              MetricName: DestinationDeliveryFailures
              Dimensions:
                - {Name: FunctionName, Value: !Ref Arbitration}
        - Id: undeliveredStates
          ReturnData: false
          MetricStat:
            Period: 60
            Stat: Sum
            Metric:
              Namespace: AWS/Lambda
              MetricName: DestinationDeliveryFailures
              Dimensions:
                - {Name: FunctionName, Value: !Ref ArbitrationUrgent}
        - Id: reports
          ReturnData: false
          MetricStat:
            Period: 60
            Stat: Sum
            Metric:
              Namespace: AWS/Events
              MetricName: FailedInvocations
              Dimensions:
                - {Name: EventBusName, Value: !Ref Bus}
                - {Name: RuleName, Value: !Select [2, !Split ["/", !GetAtt ArbitrationNodeReport.Arn]]}
        - Id: states
          ReturnData: false
          MetricStat:
            Period: 60
            Stat: Sum
            Metric:
              Namespace: AWS/Events
              MetricName: FailedInvocations
              Dimensions:
                - {Name: RuleName, Value: !Ref ArbitrationUrgentInstanceState}
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      EvaluationPeriods: 5
      DatapointsToAlarm: 1
      TreatMissingData: notBreaching
      AlarmActions: *Notify
      OKActions: *Notify

  RejectedReportsAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: !Sub
        - >-
          The arbiter has rejected reports in each of the last five minutes. It ignores at least one node, which can
          neither keep nor get an address. The WARNING lines in the log of the arbitration function say which node and
          why. The dashboard shows the same reasons.
          Run: aws logs tail ${ArbitrationLogs} --since 15m --filter-pattern WARNING --region ${AWS::Region}
          Clusters: https://${AWS::Region}.console.aws.amazon.com/cloudwatch/home?region=${AWS::Region}#dashboards:name=${CloudWatchDashboard}
          Runbook: ${Runbook}a-nodes-reports-are-rejected
        - *Runbook
      Namespace: !Sub EipArbiter/${AWS::StackName}
      MetricName: RejectedReports
      Dimensions: *StackDimension
      Statistic: Sum
      Period: 60
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      # One that was delivered twice is rejected as stale, and is no trouble.
      EvaluationPeriods: 5
      TreatMissingData: notBreaching
      AlarmActions: *Notify
      OKActions: *Notify

  CloudWatchDashboard:
    Type: AWS::CloudWatch::Dashboard
    Properties:
      # Dashboards are the account's, whatever the region.
      DashboardName: !Sub ${AWS::StackName}-${AWS::Region}
      DashboardBody: !Sub |
        {
          "widgets": [
            {"type": "custom", "x": 0, "y": 0, "width": 24, "height": 15, "properties": {
              "title": "Clusters", "endpoint": "${Dashboard.Arn}",
              "updateOn": {"refresh": true, "resize": false, "timeRange": false}}},
            {"type": "metric", "x": 0, "y": 15, "width": 8, "height": 6, "properties": {
              "title": "Clusters with problems", "region": "${AWS::Region}",
              "view": "timeSeries", "stat": "Maximum", "period": 60, "yAxis": {"left": {"min": 0}},
              "metrics": [
                ["EipArbiter/${AWS::StackName}", "Down", "Stack", "${AWS::StackName}", {"label": "DOWN"}],
                ["EipArbiter/${AWS::StackName}", "AtRisk", "Stack", "${AWS::StackName}", {"label": "at risk"}],
                ["EipArbiter/${AWS::StackName}", "Unchecked", "Stack", "${AWS::StackName}", {"label": "not checked"}]]}},
            {"type": "metric", "x": 8, "y": 15, "width": 8, "height": 6, "properties": {
              "title": "Moves, failed moves and refused split-brains", "region": "${AWS::Region}",
              "view": "timeSeries", "stat": "Sum", "period": 60, "metrics": [
                [{"expression": "SEARCH('{\"EipArbiter/${AWS::StackName}\",Cluster} MetricName=\"Moves\"', 'Sum', 60)", "label": "moves"}],
                [{"expression": "SEARCH('{\"EipArbiter/${AWS::StackName}\",Cluster} MetricName=\"MoveFailed\"', 'Sum', 60)", "label": "failed"}],
                [{"expression": "SEARCH('{\"EipArbiter/${AWS::StackName}\",Cluster} MetricName=\"SplitBrain\"', 'Sum', 60)", "label": "split-brain"}]
              ]}},
            {"type": "metric", "x": 16, "y": 15, "width": 8, "height": 6, "properties": {
              "title": "Reports: invocations, errors, rejected", "region": "${AWS::Region}",
              "view": "timeSeries", "stat": "Sum", "period": 60, "metrics": [
                ["AWS/Lambda", "Invocations", "FunctionName", "${Arbitration}", {"label": "by EventBridge"}],
                ["AWS/Lambda", "Invocations", "FunctionName", "${ArbitrationUrgent}", {"label": "by the function's URL"}],
                ["AWS/Lambda", "Errors", "FunctionName", "${Arbitration}", {"label": "errors, by EventBridge"}],
                ["AWS/Lambda", "Errors", "FunctionName", "${ArbitrationUrgent}", {"label": "errors, by the function's URL"}],
                [{"expression": "SEARCH('{\"EipArbiter/${AWS::StackName}\",Reason} MetricName=\"RejectedReports\"', 'Sum', 60)", "label": "rejected"}]
              ]}},
            {"type": "log", "x": 0, "y": 21, "width": 24, "height": 9, "properties": {
              "title": "Decisions: what, why, which rule and term", "region": "${AWS::Region}", "view": "table",
              "query": "SOURCE '${ArbitrationLogs}' | SOURCE '${ApiLogs}' | SOURCE '${ReconcilerLogs}' | filter ispresent(rule) or level = 'ERROR' or record.status in ['timeout', 'error', 'failure'] | fields @timestamp, cluster, rule, term, coalesce(message, type) as event, coalesce(details, error, record.status) as explanation, address, coalesce(node, active_node) as node_name | sort @timestamp desc | limit 50"}}
          ]
        }

Outputs:
  # What is exported cannot be replaced while another stack imports it.
  BusName:
    Description: "Event bus for the nodes' reports: `bus` in the agent's settings"
    Value: !Ref Bus
    Export: {Name: !Sub '${AWS::StackName}-BusName'}
  TableName:
    Description: "State table: `table` in the agent's settings"
    Value: !Ref Table
    Export: {Name: !Sub '${AWS::StackName}-TableName'}
  FunctionUrl:
    Description: "Second path for urgent reports: `function_url` in the agent's settings"
    Value: !If [HasFunctionUrl, !GetAtt ArbitrationUrl.FunctionUrl, none]
    Export: {Name: !Sub '${AWS::StackName}-FunctionUrl'}
  NodePolicyArn:
    Description: Managed policy for the role of the cluster's instances
    Value: !Ref NodePolicy
    Export: {Name: !Sub '${AWS::StackName}-NodePolicyArn'}
  AlertTopicArn:
    Description: SNS topic with a mail for every move and every problem, and with the alarms
    Value: !Ref AlertTopic
  OperatorPolicyArn:
    Description: Managed policy for the people who operate the clusters
    Value: !Ref OperatorPolicy
  ArbitrationFunction:
    Description: Function that decides and moves addresses. Its log has every decision
    Value: !Ref Arbitration
  ApiFunction:
    Description: Function that takes the operator commands
    Value: !Ref Api
  DashboardUrl:
    Description: Dashboard of all clusters
    Value: !Sub https://${AWS::Region}.console.aws.amazon.com/cloudwatch/home?region=${AWS::Region}#dashboards:name=${CloudWatchDashboard}
