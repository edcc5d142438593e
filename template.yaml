AWSTemplateFormatVersion: "2010-09-09"
Transform: AWS::Serverless-2016-10-31
Description: >-
  EIP Arbiter: a Lambda control plane that keeps a floating IP on the active node of a Pacemaker cluster.

Parameters:
  LogRetentionDays:
    Type: Number
    Default: 30
    AllowedValues: [1, 3, 5, 7, 14, 30, 60, 90, 120, 150, 180, 365, 400, 545, 731, 1096, 1827, 2192, 2557, 2922, 3288, 3653]
    Description: Number of days to retain the Lambda function logs
  NotifyEmail:
    Type: String
    Default: ""
    AllowedPattern: "|[^@ ]+@[^@ ]+"
    Description: Email address to notify of every move, problem and alarm. Leave empty for no email subscription
  RunbookUrl:
    Type: String
    Default: ""
    AllowedPattern: "|https?://[!$-~]+"
    MaxLength: 120  # Alarm descriptions include this URL and are limited to 1,024 characters.
    Description: URL of your copy of docs/runbook.md, which alerts link to. If empty, alerts give only the section name

  EnableOverlayIps:
    Type: String
    Default: "false"
    AllowedValues: ["true", "false"]
    Description: Whether to also manage overlay IPs, which are moved by changing routes in tagged route tables
  RouteTablesRole:
    Type: String
    Default: ""
    AllowedPattern: "(arn:aws[a-z-]*:iam::[0-9]{12}:role/[!-~]+)?"
    Description: For a shared VPC, the ARN of a role in the account that owns the route tables. The functions assume this role to change routes

  EnableFunctionUrl:
    Type: String
    Default: "true"
    AllowedValues: ["true", "false"]
    Description: Whether nodes can send urgent reports to a Lambda function URL in addition to EventBridge. Set to false if the region or your organization does not allow function URLs
  VerifyEventSenders:
    Type: String
    Default: "true"
    AllowedValues: ["true", "false"]
    Description: Whether IAM verifies each event's sender. If false, nodes and other principals with events:PutEvents can forge reports
  ReservedConcurrency:
    Type: String
    Default: none
    AllowedPattern: "none|[1-9][0-9]{0,3}"
    Description: Concurrent executions reserved for the arbitration function. Use none to share the account's quota

  ReconcilerMemory:
    Type: Number
    Default: 512
    AllowedValues: [512, 1769, 3008]
    Description: Memory in MB for the reconciler, which checks all clusters every minute. More memory also provides more CPU. 512 is enough for 4,000 clusters

  PermissionsBoundaryArn:
    Type: String
    Default: ""
    AllowedPattern: "(arn:aws[a-z-]*:iam::([0-9]{12}|aws):policy/[!-~]+)?"
    Description: Permissions boundary for every IAM role in the stack
  KmsKeyArn:
    # The table, the bus and the functions' environment variables keep AWS's default encryption. A failover
    # needs all three, so a disabled key or a mistake in its policy would otherwise stop every failover.
    # examples/kms-key/template.yaml has the required key policy.
    Type: String
    Default: ""
    AllowedPattern: "(arn:aws[a-z-]*:kms:[a-z0-9-]+:[0-9]{12}:key/[a-z0-9-]+)?"
    ConstraintDescription: must be the ARN of a key, not a key ID or an alias
    Description: Customer-managed KMS key for the alert topic, logs and dead-letter queue

Conditions:
  HasEmail: !Not [!Equals [!Ref NotifyEmail, ""]]
  HasRunbookUrl: !Not [!Equals [!Ref RunbookUrl, ""]]
  HasFunctionUrl: !Equals [!Ref EnableFunctionUrl, "true"]
  VerifiesEventSenders: !Equals [!Ref VerifyEventSenders, "true"]
  HasOverlayIps: !Equals [!Ref EnableOverlayIps, "true"]
  HasRoutesRole: !Not [!Equals [!Ref RouteTablesRole, ""]]
  HasReservedConcurrency: !Not [!Equals [!Ref ReservedConcurrency, none]]
  HasPermissionsBoundary: !Not [!Equals [!Ref PermissionsBoundaryArn, ""]]
  HasKmsKey: !Not [!Equals [!Ref KmsKeyArn, ""]]

Globals:
  Function:
    Runtime: python3.13
    Architectures: [arm64]
    Handler: handler.lambda_handler
    MemorySize: 512
    Timeout: 9
    Layers: [!Ref Contract, !Ref Core, !Ref Vendor]
    LoggingConfig:
      # The WARN level omits Lambda's START, END and REPORT lines, which are billed by the byte and are rarely
      # useful.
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
        ROUTES: !Ref EnableOverlayIps
        ROUTES_ROLE: !Ref RouteTablesRole

Resources:
  Bus:
    Type: AWS::Events::EventBus
    Properties:
      Name: !Ref AWS::StackName
      # The arbiter trusts an event's source field, and many roles have events:PutEvents on every bus. This
      # policy therefore allows only the stack's functions, and instances that use their own ARN in the
      # source.
      Policy: !If
        - VerifiesEventSenders
        - Version: "2012-10-17"
          Statement:
            - Sid: DenyOtherPrincipals
              Effect: Deny
              Principal: "*"
              Action: events:PutEvents
              # The ARN is built by hand to avoid a circular dependency between the bus and the roles.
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
        - !Ref AWS::NoValue

  AlertTopic:
    # Sends the reconciler's emails and the alarms. Programs should use the event bus instead.
    Type: AWS::SNS::Topic
    Properties:
      DisplayName: EIP Arbiter
      KmsMasterKeyId: !If [HasKmsKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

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

  # The layer names include the stack name. Otherwise, all stacks in the account would publish versions of the
  # same layers.
  Contract:
    Type: AWS::Serverless::LayerVersion
    Properties:
      Description: Message formats shared by the nodes and the control plane
      LayerName: !Sub ${AWS::StackName}-contract
      ContentUri: layers/contract
      CompatibleRuntimes: [python3.13]
      CompatibleArchitectures: [arm64]
      RetentionPolicy: Delete  # Functions keep working after their layer version is deleted.
    Metadata: {BuildMethod: makefile, BuildArchitecture: arm64}

  Core:
    Type: AWS::Serverless::LayerVersion
    Properties:
      Description: Control plane code for failover decisions, state storage and IP moves
      LayerName: !Sub ${AWS::StackName}-core
      ContentUri: layers/core
      CompatibleRuntimes: [python3.13]
      CompatibleArchitectures: [arm64]
      RetentionPolicy: Delete  # Functions keep working after their layer version is deleted.
    Metadata: {BuildMethod: makefile, BuildArchitecture: arm64}

  Vendor:
    Type: AWS::Serverless::LayerVersion
    Properties:
      Description: Third-party packages at the versions in the lock file
      LayerName: !Sub ${AWS::StackName}-vendor
      ContentUri: layers/vendor
      CompatibleRuntimes: [python3.13]
      CompatibleArchitectures: [arm64]
      RetentionPolicy: Delete  # Functions keep working after their layer version is deleted.
    Metadata: {BuildMethod: makefile, BuildArchitecture: arm64}

  Arbitration:
    Type: AWS::Serverless::Function
    Metadata: {SkipBuild: true}
    Properties:
      CodeUri: functions/arbitration
      Description: Processes node reports from EventBridge and moves floating IPs
      Role: !GetAtt ArbitrationRole.Arn
      LoggingConfig: {LogGroup: !Ref ArbitrationLogs}
      ReservedConcurrentExecutions: !If [HasReservedConcurrency, !Ref ReservedConcurrency, !Ref AWS::NoValue]
      EventInvokeConfig:
        # An old report is useless, because the next report contains the node's full state again. Retries are
        # disabled because Lambda would wait a minute before the first retry.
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
    # Runs the same code as Arbitration for input that must not queue behind the reports from EventBridge: the
    # reports that nodes send to the function URL, and EC2 state-change events. EC2 sends each event only
    # once, so a DynamoDB error must not lose it. Lambda therefore retries after one minute and again after
    # two more. Retry settings apply to a whole function, so in Arbitration they would also retry every failed
    # report. A late EC2 event is still useful if the node has not reported since.
    Type: AWS::Serverless::Function
    Metadata: {SkipBuild: true}
    Properties:
      CodeUri: functions/arbitration
      Description: Processes urgent node reports and EC2 state changes, and moves floating IPs
      # Both functions run the same code, so they share a role and a log group.
      Role: !GetAtt ArbitrationRole.Arn
      LoggingConfig: {LogGroup: !Ref ArbitrationLogs}
      EventInvokeConfig:
        # Allows for both retry delays, three invocations and a margin.
        MaximumEventAgeInSeconds: 300
        MaximumRetryAttempts: 2
        DestinationConfig:
          OnFailure: {Type: SQS, Destination: !GetAtt DeadLetters.Arn}
      Events:
        InstanceState:
          # EC2 sends its events only to the default event bus.
          Type: EventBridgeRule
          Properties:
            Pattern:
              source: ["aws.ec2"]
              detail-type: ["EC2 Instance State-change Notification"]
              detail: {state: ["stopping", "stopped", "shutting-down", "terminated"]}
            RetryPolicy: {MaximumEventAgeInSeconds: 300, MaximumRetryAttempts: 4}
            DeadLetterConfig: {Arn: !GetAtt DeadLetters.Arn}

  ArbitrationUrl:
    # Nodes send urgent reports to this URL as well as to EventBridge, and the response contains the cluster
    # state. A failover then depends on neither EventBridge nor Lambda's asynchronous queue. Requests must be
    # signed with IAM credentials.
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
      Description: Checks all clusters every minute and sends an alert when a problem opens or resolves
      Role: !GetAtt ReconcilerRole.Arn
      MemorySize: !Ref ReconcilerMemory
      # The reconciler checks the clusters one after another. A move that it resumes is limited by the move's
      # own deadline and the EC2 client's timeouts, not by this timeout.
      Timeout: 55
      LoggingConfig: {LogGroup: !Ref ReconcilerLogs}
      # Retries are unnecessary because the schedule runs again in a minute.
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
      Description: Runs operator commands from the CLI or a direct invocation
      Role: !GetAtt ApiRole.Arn
      Timeout: 25  # The function waits up to 15 s for the outcome of a failover request.
      MemorySize: 1769  # One full vCPU, because a user is waiting. The shorter run time offsets the cost.
      Environment:
        Variables:
          NOTIFY_EMAIL: !Ref NotifyEmail
      LoggingConfig: {LogGroup: !Ref ApiLogs}

  ReadOnlyApi:
    # IAM cannot inspect the payload of an invocation, so the actions that only read need their own function.
    Type: AWS::Serverless::Function
    Metadata: {SkipBuild: true}
    Properties:
      CodeUri: functions/api
      Handler: handler.read_only_handler
      Description: Runs list, status, history and doctor for users who have the read-only policy
      Role: !GetAtt ReadOnlyApiRole.Arn
      Timeout: 25
      MemorySize: 1769
      Environment:
        Variables:
          NOTIFY_EMAIL: !Ref NotifyEmail
      LoggingConfig: {LogGroup: !Ref ApiLogs}

  Dashboard:
    Type: AWS::Serverless::Function
    Metadata: {SkipBuild: true}
    Properties:
      CodeUri: functions/dashboard
      Description: Renders the custom widget on the CloudWatch dashboard
      Role: !GetAtt DashboardRole.Arn
      MemorySize: 1769  # One full vCPU, for the same reason as in Api.
      LoggingConfig: {LogGroup: !Ref DashboardLogs}

  ArbitrationLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-arbitration
      RetentionInDays: !Ref LogRetentionDays
      KmsKeyId: !If [HasKmsKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  ReconcilerLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-reconciler
      RetentionInDays: !Ref LogRetentionDays
      KmsKeyId: !If [HasKmsKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  ApiLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-api
      RetentionInDays: !Ref LogRetentionDays
      KmsKeyId: !If [HasKmsKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  DashboardLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-dashboard
      RetentionInDays: !Ref LogRetentionDays
      KmsKeyId: !If [HasKmsKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  DeadLetters:
    Type: AWS::SQS::Queue
    Properties:
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: !If [HasKmsKey, false, true]
      KmsMasterKeyId: !If [HasKmsKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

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
      PermissionsBoundary: !If [HasPermissionsBoundary, !Ref PermissionsBoundaryArn, !Ref AWS::NoValue]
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
              # These services call KMS with the caller's permissions. A role cannot use the key directly, so
              # its other statements still determine which log group and queue it can access.
              - &UseKeyStatement !If
                - HasKmsKey
                - Effect: Allow
                  Action: [kms:Decrypt, kms:DescribeKey, kms:GenerateDataKey]
                  Resource: !Ref KmsKeyArn
                  Condition:
                    StringEquals:
                      kms:ViaService:
                        - !Sub logs.${AWS::Region}.amazonaws.com
                        - !Sub sqs.${AWS::Region}.amazonaws.com
                - !Ref AWS::NoValue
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
        - PolicyName: notifications
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - &PutMoveEventStatement
                Effect: Allow
                Action: events:PutEvents
                Resource: *BusArn
                Condition:
                  ForAllValues:StringEquals:
                    events:source: eip-arbiter
                    events:detail-type: Address Moved
                  # ForAllValues is also true if a key is absent, so both keys are required.
                  "Null": {"events:source": "false", "events:detail-type": "false"}
        - &AddressesPolicy
          PolicyName: addresses
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                # These actions do not support resource-level permissions.
                Action: [ec2:DescribeAddresses, ec2:DescribeInstances]
                Resource: "*"
              - &MoveStatement
                Effect: Allow
                Action: [ec2:AssociateAddress, ec2:DisassociateAddress]
                Resource: &MoveResources
                  - !Sub arn:${AWS::Partition}:ec2:${AWS::Region}:${AWS::AccountId}:elastic-ip/*
                  - !Sub arn:${AWS::Partition}:ec2:${AWS::Region}:${AWS::AccountId}:instance/*
                  - !Sub arn:${AWS::Partition}:ec2:${AWS::Region}:${AWS::AccountId}:network-interface/*
                Condition: &MoveCondition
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
                  # IAM has no condition key for a route's destination. The function itself changes only the
                  # routes that the tags declare.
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
      PermissionsBoundary: !If [HasPermissionsBoundary, !Ref PermissionsBoundaryArn, !Ref AWS::NoValue]
      AssumeRolePolicyDocument: *LambdaTrustPolicy
      Policies:
        - PolicyName: logs
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: [logs:CreateLogStream, logs:PutLogEvents]
                Resource: !GetAtt ReconcilerLogs.Arn
              - *UseKeyStatement
        - *StatePolicy
        - &AllClustersPolicy
          PolicyName: all-clusters
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: [dynamodb:BatchGetItem, dynamodb:Query]  # Query reads a cluster's history.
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
              - Effect: Allow
                Action: sns:Publish
                Resource: !Ref AlertTopic
              - !If
                - HasKmsKey
                - Effect: Allow
                  Action: [kms:Decrypt, kms:GenerateDataKey]
                  Resource: !Ref KmsKeyArn
                  Condition: {StringEquals: {kms:ViaService: !Sub "sns.${AWS::Region}.amazonaws.com"}}
                - !Ref AWS::NoValue
        # The reconciler has the same EC2 permissions as the arbitration function, because it reads the same
        # tags and its dry runs must predict whether that function's moves would succeed.
        - *AddressesPolicy

  ApiRole:
    Type: AWS::IAM::Role
    Properties:
      PermissionsBoundary: !If [HasPermissionsBoundary, !Ref PermissionsBoundaryArn, !Ref AWS::NoValue]
      AssumeRolePolicyDocument: *LambdaTrustPolicy
      Policies:
        - &ApiLogsPolicy
          PolicyName: logs
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: [logs:CreateLogStream, logs:PutLogEvents]
                Resource: !GetAtt ApiLogs.Arn
              - *UseKeyStatement
        - *StatePolicy
        - *AllClustersPolicy
        - PolicyName: notifications
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - *PutMoveEventStatement
              # `doctor` warns about a subscription that receives no alerts.
              - &ListSubscriptionsStatement
                Effect: Allow
                Action: sns:ListSubscriptionsByTopic
                Resource: !Ref AlertTopic
        - PolicyName: addresses
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              # The API function does not register nodes, so it does not need ec2:DescribeInstances.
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
      PermissionsBoundary: !If [HasPermissionsBoundary, !Ref PermissionsBoundaryArn, !Ref AWS::NoValue]
      AssumeRolePolicyDocument: *LambdaTrustPolicy
      Policies:
        - PolicyName: logs
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: [logs:CreateLogStream, logs:PutLogEvents]
                Resource: !GetAtt DashboardLogs.Arn
              - *UseKeyStatement
        - &ReadTablePolicy
          PolicyName: read-only
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: [dynamodb:BatchGetItem, dynamodb:GetItem, dynamodb:Query]
                Resource: !GetAtt Table.Arn

  ReadOnlyApiRole:
    # Every action that changes a cluster starts with a write to the table, which this role does not allow.
    Type: AWS::IAM::Role
    Properties:
      PermissionsBoundary: !If [HasPermissionsBoundary, !Ref PermissionsBoundaryArn, !Ref AWS::NoValue]
      AssumeRolePolicyDocument: *LambdaTrustPolicy
      Policies:
        - *ApiLogsPolicy
        - *ReadTablePolicy
        - PolicyName: subscriptions
          PolicyDocument:
            Version: "2012-10-17"
            Statement: [*ListSubscriptionsStatement]
        # `doctor` makes EC2 dry runs, and a dry run requires the same permissions as the real call.
        - PolicyName: dry-runs
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - {Effect: Allow, Action: "ec2:DescribeAddresses", Resource: "*"}
              - {Effect: Allow, Action: "ec2:AssociateAddress", Resource: *MoveResources, Condition: *MoveCondition}
              - *RoutesReadStatement
              - *RouteStatement
              - *RoutesRoleStatement

  OperatorPolicy:
    Type: AWS::IAM::ManagedPolicy
    Properties:
      # Changing the description replaces the policy, and existing roles would keep the old policy.
      Description: Full access to the EIP Arbiter CLI and dashboard
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Sid: InvokeDashboardAndApi
            Effect: Allow
            Action: lambda:InvokeFunction
            Resource: [!GetAtt Dashboard.Arn, !GetAtt Api.Arn]
          - &DescribeStackStatement
            Sid: DescribeStack
            Effect: Allow
            Action: cloudformation:DescribeStacks
            Resource: !Ref AWS::StackId
          - &ViewDashboardStatement
            Sid: ViewDashboard
            Effect: Allow
            Action: cloudwatch:GetDashboard
            Resource: !Sub arn:${AWS::Partition}:cloudwatch::${AWS::AccountId}:dashboard/${CloudWatchDashboard}
          - &QueryLogsStatement
            Sid: QueryLogs
            Effect: Allow
            Action: [logs:FilterLogEvents, logs:StartQuery]
            Resource: [!GetAtt ArbitrationLogs.Arn, !GetAtt ApiLogs.Arn, !GetAtt ReconcilerLogs.Arn]
          - Sid: ReadDeadLetters
            Effect: Allow
            Action: sqs:ReceiveMessage
            Resource: !GetAtt DeadLetters.Arn
          - *UseKeyStatement
          # The CloudWatch console, the CLI and the commands that we print need these actions. They do not support
          # resource-level permissions, except for DescribeAlarms, which needs "*" to list alarms.
          - Sid: ReadDiagnostics
            Effect: Allow
            Action: [cloudwatch:DescribeAlarms, cloudwatch:GetMetricData, cloudwatch:ListDashboards,
                     cloudwatch:ListMetrics, ec2:DescribeAddresses, ec2:DescribeAvailabilityZones,
                     ec2:DescribeInstances, ec2:DescribeRouteTables, lambda:GetAccountSettings,
                     logs:GetQueryResults, logs:StopQuery]
            Resource: "*"

  ReadOnlyPolicy:
    Type: AWS::IAM::ManagedPolicy
    Properties:
      # Changing the description replaces the policy, and existing roles would keep the old policy.
      Description: Read-only access to the EIP Arbiter CLI and dashboard
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Sid: InvokeDashboardAndReadOnlyApi
            Effect: Allow
            Action: lambda:InvokeFunction
            Resource: [!GetAtt Dashboard.Arn, !GetAtt ReadOnlyApi.Arn]
          - *DescribeStackStatement
          - *ViewDashboardStatement
          - *QueryLogsStatement
          - *UseKeyStatement
          - Sid: ReadDiagnostics
            Effect: Allow
            Action: [cloudwatch:DescribeAlarms, cloudwatch:GetMetricData, cloudwatch:ListDashboards,
                     cloudwatch:ListMetrics, ec2:DescribeAddresses, ec2:DescribeAvailabilityZones,
                     ec2:DescribeInstances, ec2:DescribeRouteTables, logs:GetQueryResults]
            Resource: "*"

  NodePolicy:
    Type: AWS::IAM::ManagedPolicy
    Properties:
      # Changing the description replaces the policy, and existing roles would keep the old policy.
      Description: What a cluster node may do; attach it to the instances' role
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Sid: PutOwnReports
            Effect: Allow
            Action: events:PutEvents
            Resource: !GetAtt Bus.Arn
            Condition:
              ForAllValues:StringLike:
                events:source: !If
                  - VerifiesEventSenders
                  - "eip-arbiter.node/${ec2:SourceInstanceARN}"
                  - "eip-arbiter.node/*"
                events:detail-type: "Node Report"
              # ForAllValues is also true if a key is absent, so both keys are required.
              "Null": {"events:source": "false", "events:detail-type": "false"}
          - Sid: ReadState
            Effect: Allow
            Action: dynamodb:GetItem
            Resource: !GetAtt Table.Arn
          # The function identifies a node by the caller identity that Lambda passes to it. Another session of
          # the same role could use an instance ID as its session name, so the credentials must have been
          # issued to an instance.
          - Sid: InvokeFunctionUrl
            Effect: Allow
            Action: lambda:InvokeFunctionUrl
            Resource: !GetAtt ArbitrationUrgent.Arn
            Condition:
              StringEquals: {"lambda:FunctionUrlAuthType": AWS_IAM}
              "Null": {"ec2:SourceInstanceARN": "false"}
          # Since October 2025, a function URL also requires lambda:InvokeFunction. Direct invocation must not
          # be allowed, because the node would then control the whole payload and could forge its identity.
          - Sid: InvokeOnlyViaFunctionUrl
            Effect: Allow
            Action: lambda:InvokeFunction
            Resource: !GetAtt ArbitrationUrgent.Arn
            Condition:
              Bool: {"lambda:InvokedViaFunctionUrl": "true"}
              "Null": {"ec2:SourceInstanceARN": "false"}

  # These alarms monitor the arbiter itself. An alarm cannot name the affected cluster, so cluster problems
  # are sent as events and emails instead. Each description states the impact, a command to run and the
  # runbook section. The alarms have no OKActions, because CloudWatch also runs those when a new alarm
  # changes from INSUFFICIENT_DATA to OK.
  ArbiterAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: !Sub
        - >-
          The arbiter is not working, so alerts about clusters may be missing. Running services keep their
          IPs, and clusters that have the fallback still fail over. If a service fails in another cluster,
          move its IP manually, as described in the runbook section "Arbiter unreachable". First check that
          your services respond. Then check AWS Health for Lambda, DynamoDB, EventBridge and EC2.
          Run: eip-arbiter list --stack ${AWS::StackName} --region ${AWS::Region}
          Clusters: https://${AWS::Region}.console.aws.amazon.com/cloudwatch/home?region=${AWS::Region}#dashboards:name=${CloudWatchDashboard}
          Runbook: ${Runbook}arbiteralarm
        - &Runbook
          Runbook: !If [HasRunbookUrl, !Sub "${RunbookUrl}#", "EIP Arbiter's file docs/runbook.md, section "]
      Metrics:
        # A healthy minute has one reconciler run and no failures, so its value is -1. A failure or a missing
        # run raises the value to 0 or more. The runs must be counted, because + and - treat a missing value
        # as 0, and TreatMissingData applies only if all metrics are missing. FILL is unsuitable, because it
        # would also fill the minutes before the stack existed.
        - Id: total
          Label: Failures minus reconciler runs
          Expression: unchecked + errors + urgentErrors + throttles + urgentThrottles + dropped + undelivered - runs
        - Id: unchecked
          ReturnData: false
          MetricStat:
            Period: 60
            Stat: Maximum
            Metric: &UncheckedMetric
              Namespace: !Sub EipArbiter/${AWS::StackName}
              MetricName: Unchecked
              Dimensions: &StackDimension [{Name: Stack, Value: !Ref AWS::StackName}]
        - Id: errors
          ReturnData: false
          MetricStat:
            Period: 60
            Stat: Sum
            Metric:
              Namespace: AWS/Lambda
              MetricName: Errors
              Dimensions: [{Name: FunctionName, Value: !Ref Arbitration}]
        - Id: urgentErrors
          ReturnData: false
          MetricStat:
            Period: 60
            Stat: Sum
            Metric:
              Namespace: AWS/Lambda
              MetricName: Errors
              Dimensions: [{Name: FunctionName, Value: !Ref ArbitrationUrgent}]
        - Id: throttles
          ReturnData: false
          MetricStat:
            Period: 60
            Stat: Sum
            Metric:
              Namespace: AWS/Lambda
              MetricName: Throttles
              Dimensions: [{Name: FunctionName, Value: !Ref Arbitration}]
        - Id: urgentThrottles
          ReturnData: false
          MetricStat:
            Period: 60
            Stat: Sum
            Metric:
              Namespace: AWS/Lambda
              MetricName: Throttles
              Dimensions: [{Name: FunctionName, Value: !Ref ArbitrationUrgent}]
        - Id: dropped
          ReturnData: false
          MetricStat:
            Period: 60
            Stat: Sum
            Metric:
              Namespace: AWS/Lambda
              MetricName: AsyncEventsDropped
              Dimensions: [{Name: FunctionName, Value: !Ref Arbitration}]
        - Id: undelivered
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
        - Id: runs
          ReturnData: false
          MetricStat: {Period: 60, Stat: SampleCount, Metric: *UncheckedMetric}
      ComparisonOperator: GreaterThanOrEqualToThreshold
      Threshold: 0
      # A brief failure is harmless, because each report and each run replaces the previous one. Three
      # periods also allow the reconciler's metric to arrive two minutes later than Lambda's metrics.
      EvaluationPeriods: 3
      TreatMissingData: breaching
      # The minutes before the stack existed would also count as missing. The warm-up ends as soon as there
      # are three data points. If no function ever runs, the alarm fires when the warm-up expires.
      WarmUpConfiguration: {WarmUpPeriodDurationInMinutes: 15}
      AlarmActions: &Notify [!Ref AlertTopic]

  NotificationsAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: !Sub
        - >-
          Notifications are being lost or delayed, so you may have missed an outage or a move. Failover does
          not depend on them. Alerts and emails are retried every minute, but the event of a move is not.
          First check the current status of your clusters. Then search the functions' logs for "Notification
          was not sent".
          Run: eip-arbiter list --stack ${AWS::StackName} --region ${AWS::Region}
          Clusters: https://${AWS::Region}.console.aws.amazon.com/cloudwatch/home?region=${AWS::Region}#dashboards:name=${CloudWatchDashboard}
          Runbook: ${Runbook}notificationsalarm
        - *Runbook
      Namespace: !Sub EipArbiter/${AWS::StackName}
      MetricName: EventsLost
      Dimensions: *StackDimension
      Statistic: Sum
      Period: 60
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      # Three periods are evaluated, so that a data point that arrives a minute or two late still counts.
      EvaluationPeriods: 3
      DatapointsToAlarm: 1
      TreatMissingData: notBreaching
      AlarmActions: *Notify

  CloudWatchDashboard:
    Type: AWS::CloudWatch::Dashboard
    Properties:
      # Dashboard names are global within an account, so the name includes the region.
      DashboardName: !Sub ${AWS::StackName}-${AWS::Region}
      DashboardBody: !Sub |
        {
          "widgets": [
            {"type": "custom", "x": 0, "y": 0, "width": 24, "height": 15, "properties": {
              "title": "Clusters", "endpoint": "${Dashboard.Arn}",
              "updateOn": {"refresh": true, "resize": false, "timeRange": false}}},
            {"type": "metric", "x": 0, "y": 15, "width": 6, "height": 6, "properties": {
              "title": "Outages (number of clusters)", "region": "${AWS::Region}",
              "view": "timeSeries", "stat": "Maximum", "period": 60, "yAxis": {"left": {"min": 0}},
              "metrics": [
                ["EipArbiter/${AWS::StackName}", "Down", "Stack", "${AWS::StackName}", {"label": "DOWN"}],
                ["EipArbiter/${AWS::StackName}", "AtRisk", "Stack", "${AWS::StackName}", {"label": "at risk"}],
                ["EipArbiter/${AWS::StackName}", "Unchecked", "Stack", "${AWS::StackName}", {"label": "not checked"}]]}},
            {"type": "metric", "x": 6, "y": 15, "width": 6, "height": 6, "properties": {
              "title": "Moves", "region": "${AWS::Region}",
              "view": "timeSeries", "stat": "Sum", "period": 60, "metrics": [
                [{"expression": "SEARCH('{\"EipArbiter/${AWS::StackName}\",Cluster} MetricName=\"Moves\"', 'Sum', 60)", "label": "moves"}],
                [{"expression": "SEARCH('{\"EipArbiter/${AWS::StackName}\",Cluster} MetricName=\"MoveFailed\"', 'Sum', 60)", "label": "failed"}],
                [{"expression": "SEARCH('{\"EipArbiter/${AWS::StackName}\",Cluster} MetricName=\"SplitBrain\"', 'Sum', 60)", "label": "split-brain"}]
              ]}},
            {"type": "metric", "x": 12, "y": 15, "width": 6, "height": 6, "properties": {
              "title": "Move time (ms)", "region": "${AWS::Region}",
              "view": "timeSeries", "stat": "Maximum", "period": 60, "yAxis": {"left": {"min": 0}}, "metrics": [
                [{"expression": "SEARCH('{\"EipArbiter/${AWS::StackName}\",Cluster} MetricName=\"MoveTime\"', 'Maximum', 60)", "label": "move time"}]
              ]}},
            {"type": "metric", "x": 18, "y": 15, "width": 6, "height": 6, "properties": {
              "title": "Node reports", "region": "${AWS::Region}",
              "view": "timeSeries", "stat": "Sum", "period": 60, "metrics": [
                ["AWS/Lambda", "Invocations", "FunctionName", "${Arbitration}", {"label": "via EventBridge"}],
                ["AWS/Lambda", "Invocations", "FunctionName", "${ArbitrationUrgent}", {"label": "via function URL"}],
                ["AWS/Lambda", "Errors", "FunctionName", "${Arbitration}", {"label": "errors via EventBridge"}],
                ["AWS/Lambda", "Errors", "FunctionName", "${ArbitrationUrgent}", {"label": "errors via function URL"}],
                [{"expression": "SEARCH('{\"EipArbiter/${AWS::StackName}\",Reason} MetricName=\"RejectedReports\"', 'Sum', 60)", "label": "rejected"}]
              ]}},
            {"type": "log", "x": 0, "y": 21, "width": 24, "height": 9, "properties": {
              "title": "Recent decisions and errors", "region": "${AWS::Region}", "view": "table",
              "query": "SOURCE '${ArbitrationLogs}' | SOURCE '${ApiLogs}' | SOURCE '${ReconcilerLogs}' | filter ispresent(rule) or level = 'ERROR' or record.status in ['timeout', 'error', 'failure'] | fields @timestamp, cluster, rule, term, coalesce(message, type) as event, coalesce(details, error, record.status) as explanation, address, coalesce(node, active_node) as node_name | sort @timestamp desc | limit 50"}}
          ]
        }

Outputs:
  # An exported value cannot change while another stack imports it.
  BusName:
    Description: "Event bus that receives node reports. Use it for the agent's `bus` setting"
    Value: !Ref Bus
    Export: {Name: !Sub '${AWS::StackName}-BusName'}
  TableName:
    Description: "DynamoDB table that stores the cluster state. Use it for the agent's `table` setting"
    Value: !Ref Table
    Export: {Name: !Sub '${AWS::StackName}-TableName'}
  FunctionUrl:
    Description: "Function URL that receives urgent reports. Use it for the agent's `function_url` setting"
    Value: !If [HasFunctionUrl, !GetAtt ArbitrationUrl.FunctionUrl, none]
    Export: {Name: !Sub '${AWS::StackName}-FunctionUrl'}
  NodePolicyArn:
    Description: Managed policy to attach to the IAM role of the cluster nodes
    Value: !Ref NodePolicy
    Export: {Name: !Sub '${AWS::StackName}-NodePolicyArn'}
  AlertTopicArn:
    Description: SNS topic that receives a notification for every move, problem and alarm
    Value: !Ref AlertTopic
  OperatorPolicyArn:
    Description: Managed policy for operators who use the CLI and the dashboard
    Value: !Ref OperatorPolicy
  ReadOnlyPolicyArn:
    Description: Managed policy for users who may inspect clusters and view the dashboard, but not change anything
    Value: !Ref ReadOnlyPolicy
  ArbitrationFunction:
    Description: Lambda function that decides failovers and moves floating IPs. It logs every decision
    Value: !Ref Arbitration
  ApiFunction:
    Description: Lambda function that runs operator commands
    Value: !Ref Api
  ReadOnlyApiFunction:
    Description: Lambda function that runs only list, status, history and doctor
    Value: !Ref ReadOnlyApi
  DashboardUrl:
    Description: URL of the CloudWatch dashboard that shows all clusters
    Value: !Sub https://${AWS::Region}.console.aws.amazon.com/cloudwatch/home?region=${AWS::Region}#dashboards:name=${CloudWatchDashboard}
