AWSTemplateFormatVersion: "2010-09-09"
Description: >-
  EIP Arbiter, the classic environment: a two-node Pacemaker cluster over two Availability Zones whose
  Elastic IP the arbiter's stack moves. docs/getting-started.md says how to deploy it.

Parameters:
  ArbiterStack:
    Type: String
    Default: eip-arbiter
    AllowedPattern: "[A-Za-z][A-Za-z0-9-]{0,127}"
    Description: The name of the arbiter's stack, whose bus, table and node policy are used here
  ClusterId:
    Type: String
    Default: web
    AllowedPattern: "[A-Za-z0-9][A-Za-z0-9._-]{0,62}"
    Description: The cluster's id, the value of the tag eip-arbiter:cluster
  AgentPackageUrl:
    Type: String
    AllowedPattern: "https?://[A-Za-z0-9._~:/?#@!$&()*+,;=%-]+"
    Description: Where the nodes fetch eip-agent_..._all.deb at their first boot, such as a presigned S3 URL
  AgentPackageSha256:
    Type: String
    AllowedPattern: "[0-9a-f]{64}"
    Description: The package's SHA-256; a node does not install anything else
  AdminCidr:
    Type: String
    AllowedPattern: "[0-9]{1,3}(\\.[0-9]{1,3}){3}/[0-9]{1,2}"
    Description: From where SSH and the web page may be reached
  KeyName:
    Type: String
    Default: ""
    Description: The EC2 key pair for SSH; empty for none
  NodeImage:
    # A template that names `latest` gets another image with time. It is read at every update, and
    # a changed image asks for new instances: their fixed private addresses are taken, so that
    # CloudFormation fails and rolls back instead of ending both nodes.
    Type: AWS::SSM::Parameter::Value<AWS::EC2::Image::Id>
    Default: /aws/service/debian/release/12/latest/arm64
    Description: The SSM parameter that names the Debian image, of the instance type's architecture
  InstanceType:
    Type: String
    Default: t4g.micro
    Description: The nodes' type; Corosync, Pacemaker and the agent take about 250 MB
  FirstZone:
    Type: String
    Default: ""
    Description: >-
      The first node's Availability Zone, such as eu-central-1a. With both zones empty, the stack takes
      the first two that offer the instance type
  SecondZone:
    Type: String
    Default: ""
    Description: The second node's Availability Zone
  FirstNodeAddress:
    Type: String
    Default: 10.0.0.10
    AllowedPattern: "10\\.0\\.0\\.([4-9]|[1-9][0-9]|1[0-9]{2}|2[0-4][0-9]|25[0-4])"
    Description: The first node's private address, in 10.0.0.0/24
  SecondNodeAddress:
    Type: String
    Default: 10.0.1.10
    AllowedPattern: "10\\.0\\.1\\.([4-9]|[1-9][0-9]|1[0-9]{2}|2[0-4][0-9]|25[0-4])"
    Description: The second node's private address, in 10.0.1.0/24
  PrivateEndpoints:
    Type: String
    Default: "no"
    AllowedValues: ["yes", "no"]
    Description: >-
      Whether the nodes reach EventBridge, DynamoDB and Secrets Manager by endpoints in the VPC. It
      costs two interface endpoints in each zone; without it they reach the first two by IPv6, which
      is free, and an Elastic IP does not touch that either
  SystemsManager:
    Type: String
    Default: "no"
    AllowedValues: ["yes", "no"]
    Description: >-
      Whether AWS Systems Manager may run commands on the nodes. Its agent is installed at the first
      boot, so that a change of this parameter asks for new nodes
  OverlayIp:
    Type: String
    Default: ""
    # Not in the VPC's own range.
    AllowedPattern: "|(?!10\\.0\\.)([0-9]{1,3}\\.){3}[0-9]{1,3}"
    Description: >-
      An overlay address for clients in the VPC, such as 10.99.0.10, with two subnets for them; empty for
      none. The arbiter's stack needs EnableOverlayIps=true. A change of this parameter asks for new nodes

Rules:
  BothZonesOrNone:
    Assertions:
      - Assert: !Or
          - !And [!Equals [!Ref FirstZone, ""], !Equals [!Ref SecondZone, ""]]
          - !And [!Not [!Equals [!Ref FirstZone, ""]], !Not [!Equals [!Ref SecondZone, ""]]]
        AssertDescription: Only one zone is set. Set both FirstZone and SecondZone, or neither

Conditions:
  FindsZones: !Equals [!Ref FirstZone, ""]
  HasKey: !Not [!Equals [!Ref KeyName, ""]]
  HasOverlay: !Not [!Equals [!Ref OverlayIp, ""]]
  HasEndpoints: !Equals [!Ref PrivateEndpoints, "yes"]
  HasSystemsManager: !Equals [!Ref SystemsManager, "yes"]

Resources:
  Zones:
    # Some zones lack the instance type, and a zone's name differs from account to account. A template
    # cannot ask EC2, so a function does.
    Type: AWS::CloudFormation::CustomResource
    Condition: FindsZones
    Properties:
      ServiceToken: !GetAtt ZoneFinder.Arn
      ServiceTimeout: 300
      InstanceType: !Ref InstanceType

  ZoneFinder:
    Type: AWS::Lambda::Function
    Condition: FindsZones
    Properties:
      Description: Finds two zones that offer the nodes' instance type, when the stack is created
      Runtime: python3.13
      Handler: index.handler
      MemorySize: 512
      Timeout: 60
      Role: !GetAtt ZoneFinderRole.Arn
      Code:
        ZipFile: |
          import json
          import urllib.request

          import boto3
          from botocore.config import Config


          def find(instance_type):
              # Gives up in time to answer.
              limits = Config(connect_timeout=5, read_timeout=8, retries={"total_max_attempts": 3})
              ec2 = boto3.client("ec2", config=limits)
              pages = ec2.get_paginator("describe_instance_type_offerings").paginate(
                  LocationType="availability-zone",
                  Filters=[{"Name": "instance-type", "Values": [instance_type]}],
              )
              found = pages.search("InstanceTypeOfferings[].Location")
              # The name of a Local Zone is longer.
              zones = sorted(zone for zone in found if zone[:-1] == ec2.meta.region_name)
              if len(zones) < 2:
                  raise LookupError(f"Fewer than two zones offer {instance_type}")
              return ",".join(zones[:2])


          def handler(event, _context):
              answer = {key: event[key] for key in ("StackId", "RequestId", "LogicalResourceId")}
              try:
                  # The id is the answer, so an update keeps it: other zones would replace the nodes.
                  zones = event.get("PhysicalResourceId") or find(event["ResourceProperties"]["InstanceType"])
                  data = dict(zip(("First", "Second"), zones.split(",")))
                  answer.update(Status="SUCCESS", PhysicalResourceId=zones, Data=data)
              except Exception as error:
                  reason = f"{str(error)[:300]}. Set InstanceType, or FirstZone and SecondZone."
                  answer.update(Status="FAILED", PhysicalResourceId="none", Reason=reason)
              body, headers = json.dumps(answer).encode(), {"Content-Type": ""}
              request = urllib.request.Request(event["ResponseURL"], body, headers, method="PUT")
              urllib.request.urlopen(request, timeout=10).close()

  ZoneFinderRole:
    # It may not write logs: Lambda would create a log group that outlives the stack.
    Type: AWS::IAM::Role
    Condition: FindsZones
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: {Service: lambda.amazonaws.com}
            Action: sts:AssumeRole
      Policies:
        - PolicyName: offerings
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: ec2:DescribeInstanceTypeOfferings
                Resource: "*"

  Network:
    Type: AWS::EC2::VPC
    Properties:
      CidrBlock: 10.0.0.0/16
      EnableDnsSupport: true
      EnableDnsHostnames: true
      Tags: [{Key: Name, Value: !Sub "${AWS::StackName}"}]

  NetworkIpv6:
    # The nodes speak to AWS by IPv6: their public IPv4 address goes whenever the Elastic IP comes,
    # and another one is there only minutes after it has left.
    Type: AWS::EC2::VPCCidrBlock
    Properties:
      VpcId: !Ref Network
      AmazonProvidedIpv6CidrBlock: true

  Gateway:
    Type: AWS::EC2::InternetGateway
    Properties:
      Tags: [{Key: Name, Value: !Sub "${AWS::StackName}"}]

  GatewayAttachment:
    Type: AWS::EC2::VPCGatewayAttachment
    Properties:
      VpcId: !Ref Network
      InternetGatewayId: !Ref Gateway

  Routes:
    # The tags declare the overlay address. Its routes are the arbiter's: CloudFormation would take them
    # back.
    Type: AWS::EC2::RouteTable
    Properties:
      VpcId: !Ref Network
      Tags:
        - {Key: Name, Value: !Sub "${AWS::StackName}"}
        - !If [HasOverlay, {Key: "eip-arbiter:routes", Value: "yes"}, !Ref AWS::NoValue]
        - !If
          - HasOverlay
          - {Key: !Sub "eip-arbiter:route:${OverlayIp}/32", Value: !Sub "${ClusterId} resource=vip"}
          - !Ref AWS::NoValue

  DefaultRoute:
    Type: AWS::EC2::Route
    DependsOn: GatewayAttachment
    Properties:
      RouteTableId: !Ref Routes
      DestinationCidrBlock: 0.0.0.0/0
      GatewayId: !Ref Gateway

  DefaultIpv6Route:
    Type: AWS::EC2::Route
    DependsOn: GatewayAttachment
    Properties:
      RouteTableId: !Ref Routes
      DestinationIpv6CidrBlock: ::/0
      GatewayId: !Ref Gateway

  FirstSubnet:
    Type: AWS::EC2::Subnet
    DependsOn: NetworkIpv6
    Properties:
      VpcId: !Ref Network
      CidrBlock: 10.0.0.0/24
      Ipv6CidrBlock: !Select [0, !Cidr [!Select [0, !GetAtt Network.Ipv6CidrBlocks], 2, 64]]
      AssignIpv6AddressOnCreation: true
      AvailabilityZone: !If [FindsZones, !GetAtt Zones.First, !Ref FirstZone]
      # For the first boot, which fetches packages from hosts without IPv6, and for SSH.
      MapPublicIpOnLaunch: true
      Tags: [{Key: Name, Value: !Sub "${AWS::StackName}"}]

  SecondSubnet:
    Type: AWS::EC2::Subnet
    DependsOn: NetworkIpv6
    Properties:
      VpcId: !Ref Network
      CidrBlock: 10.0.1.0/24
      Ipv6CidrBlock: !Select [1, !Cidr [!Select [0, !GetAtt Network.Ipv6CidrBlocks], 2, 64]]
      AssignIpv6AddressOnCreation: true
      AvailabilityZone: !If [FindsZones, !GetAtt Zones.Second, !Ref SecondZone]
      MapPublicIpOnLaunch: true
      Tags: [{Key: Name, Value: !Sub "${AWS::StackName}"}]

  FirstSubnetRoutes:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties:
      SubnetId: !Ref FirstSubnet
      RouteTableId: !Ref Routes

  SecondSubnetRoutes:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties:
      SubnetId: !Ref SecondSubnet
      RouteTableId: !Ref Routes

  FirstClientSubnet:
    Type: AWS::EC2::Subnet
    Condition: HasOverlay
    Properties:
      VpcId: !Ref Network
      CidrBlock: 10.0.2.0/24
      AvailabilityZone: !If [FindsZones, !GetAtt Zones.First, !Ref FirstZone]
      Tags: [{Key: Name, Value: !Sub "${AWS::StackName}-clients"}]

  FirstClientRoutes:
    Type: AWS::EC2::RouteTable
    Condition: HasOverlay
    Properties:
      VpcId: !Ref Network
      Tags:
        - {Key: Name, Value: !Sub "${AWS::StackName}-clients"}
        - {Key: "eip-arbiter:routes", Value: "yes"}
        - {Key: !Sub "eip-arbiter:route:${OverlayIp}/32", Value: !Sub "${ClusterId} resource=vip"}

  FirstClientSubnetRoutes:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Condition: HasOverlay
    Properties:
      SubnetId: !Ref FirstClientSubnet
      RouteTableId: !Ref FirstClientRoutes

  SecondClientSubnet:
    Type: AWS::EC2::Subnet
    Condition: HasOverlay
    Properties:
      VpcId: !Ref Network
      CidrBlock: 10.0.3.0/24
      AvailabilityZone: !If [FindsZones, !GetAtt Zones.Second, !Ref SecondZone]
      Tags: [{Key: Name, Value: !Sub "${AWS::StackName}-clients"}]

  SecondClientRoutes:
    Type: AWS::EC2::RouteTable
    Condition: HasOverlay
    Properties:
      VpcId: !Ref Network
      Tags:
        - {Key: Name, Value: !Sub "${AWS::StackName}-clients"}
        - {Key: "eip-arbiter:routes", Value: "yes"}
        - {Key: !Sub "eip-arbiter:route:${OverlayIp}/32", Value: !Sub "${ClusterId} resource=vip"}

  SecondClientSubnetRoutes:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Condition: HasOverlay
    Properties:
      SubnetId: !Ref SecondClientSubnet
      RouteTableId: !Ref SecondClientRoutes

  NodeGroup:
    Type: AWS::EC2::SecurityGroup
    Properties:
      GroupDescription: The nodes of the cluster, to each other and to their administrators
      VpcId: !Ref Network
      SecurityGroupIngress:
        - {IpProtocol: tcp, FromPort: 22, ToPort: 22, CidrIp: !Ref AdminCidr, Description: SSH}
        - {IpProtocol: tcp, FromPort: 80, ToPort: 80, CidrIp: !Ref AdminCidr, Description: the web page}
      # Said, since a group without it lets IPv6 out only where the VPC had IPv6 before it.
      SecurityGroupEgress:
        - {IpProtocol: "-1", CidrIp: 0.0.0.0/0, Description: all by IPv4}
        - {IpProtocol: "-1", CidrIpv6: "::/0", Description: all by IPv6}
      Tags: [{Key: Name, Value: !Sub "${AWS::StackName}"}]

  CorosyncAmongNodes:
    Type: AWS::EC2::SecurityGroupIngress
    Properties:
      GroupId: !GetAtt NodeGroup.GroupId
      SourceSecurityGroupId: !GetAtt NodeGroup.GroupId
      IpProtocol: udp
      FromPort: 5404
      ToPort: 5405
      Description: Corosync

  PcsdAmongNodes:
    Type: AWS::EC2::SecurityGroupIngress
    Properties:
      GroupId: !GetAtt NodeGroup.GroupId
      SourceSecurityGroupId: !GetAtt NodeGroup.GroupId
      IpProtocol: tcp
      FromPort: 2224
      ToPort: 2224
      Description: pcsd

  PingAmongNodes:
    Type: AWS::EC2::SecurityGroupIngress
    Properties:
      GroupId: !GetAtt NodeGroup.GroupId
      SourceSecurityGroupId: !GetAtt NodeGroup.GroupId
      IpProtocol: icmp
      FromPort: -1
      ToPort: -1
      Description: ICMP

  PageForClients:
    Type: AWS::EC2::SecurityGroupIngress
    Condition: HasOverlay
    Properties:
      GroupId: !GetAtt NodeGroup.GroupId
      CidrIp: 10.0.0.0/16
      IpProtocol: tcp
      FromPort: 80
      ToPort: 80
      Description: the web page, for clients in the VPC

  ClusterKey:
    # Corosync's key. Secrets Manager keeps it out of the user data, which every process of a node
    # can read.
    Type: AWS::SecretsManager::Secret
    Properties:
      Description: !Sub Corosync's key of the cluster ${ClusterId}
      GenerateSecretString: {PasswordLength: 128, ExcludePunctuation: true}

  NodeRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: {Service: ec2.amazonaws.com}
            Action: sts:AssumeRole
      ManagedPolicyArns:
        - Fn::ImportValue: !Sub ${ArbiterStack}-NodePolicyArn
        - !If
          - HasSystemsManager
          - !Sub arn:${AWS::Partition}:iam::aws:policy/AmazonSSMManagedInstanceCore
          - !Ref AWS::NoValue
      Policies:
        - PolicyName: cluster-key
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: secretsmanager:GetSecretValue
                Resource: !Ref ClusterKey

  NodeProfile:
    Type: AWS::IAM::InstanceProfile
    Properties:
      Roles: [!Ref NodeRole]

  NodeTemplate:
    Type: AWS::EC2::LaunchTemplate
    Properties:
      LaunchTemplateData:
        ImageId: !Ref NodeImage
        InstanceType: !Ref InstanceType
        KeyName: !If [HasKey, !Ref KeyName, !Ref AWS::NoValue]
        IamInstanceProfile: {Arn: !GetAtt NodeProfile.Arn}
        SecurityGroupIds: [!GetAtt NodeGroup.GroupId]
        # A hop limit of 1 is enough for the agent; a container would need 2.
        MetadataOptions: {HttpTokens: required, HttpPutResponseHopLimit: 1, InstanceMetadataTags: enabled}
        TagSpecifications:
          # CloudFormation may not pass this tag on. The arbiter names a node with one interface by
          # its instance, and needs the tag only if IAM then asks for the interface too.
          - ResourceType: network-interface
            Tags: [{Key: "eip-arbiter:cluster", Value: !Ref ClusterId}]
        UserData:
          Fn::Base64:
            Fn::Sub:
              - |
                #!/bin/sh
                # The first boot: the agent's package brings the bootstrap along that does the rest.
                set -eu
                umask 077
                mkdir -p /var/cache/eip-agent
                cat > /etc/eip-example.conf <<'SETTINGS'
                cluster_id='${ClusterId}'
                first_address='${FirstNodeAddress}'
                second_address='${SecondNodeAddress}'
                bus='${Bus}'
                table='${Table}'
                function_url='${FunctionUrl}'
                key_secret='${ClusterKey}'${OverlaySetting}
                SETTINGS
                export DEBIAN_FRONTEND=noninteractive
                # Debian's own upgrades hold the package locks for a while, and the internet may come late.
                patiently() {
                    for _ in $(seq 120); do
                        sh -c "$1" && return
                        sleep 5
                    done
                    echo "'$1' failed 120 times. Fix the error above, then run: sh $0" >&2
                    return 1
                }
                command -v curl || patiently 'apt-get update && apt-get install -y curl'${CommandAgent}
                package=/var/cache/eip-agent/eip-agent.deb
                curl -fsS --retry 10 --retry-all-errors --retry-delay 10 -o "$package" '${AgentPackageUrl}'
                echo "${AgentPackageSha256}  $package" | sha256sum --check
                dpkg-deb --fsys-tarfile "$package" |
                    tar -x -C /var/cache/eip-agent --strip-components 4 ./usr/lib/eip-agent/example-cluster-bootstrap
                sh /var/cache/eip-agent/example-cluster-bootstrap all
              - Bus: {"Fn::ImportValue": !Sub "${ArbiterStack}-BusName"}
                Table: {"Fn::ImportValue": !Sub "${ArbiterStack}-TableName"}
                FunctionUrl: {"Fn::ImportValue": !Sub "${ArbiterStack}-FunctionUrl"}
                OverlaySetting: !If
                  - HasOverlay
                  - !Sub |2-

                    overlay_address='${OverlayIp}'
                  - ""
                # Before the bootstrap, so that a node whose bootstrap fails can be looked at. It
                # connects by IPv6 (3.3.3270.0 and later), which a move of the address does not cut.
                CommandAgent: !If
                  - HasSystemsManager
                  - !Sub |2-

                    curl -fsS --retry 10 --retry-all-errors --retry-delay 10 -o /var/cache/eip-agent/ssm-agent.deb \
                        "https://s3.${AWS::Region}.${AWS::URLSuffix}/amazon-ssm-${AWS::Region}/latest/debian_$(dpkg --print-architecture)/amazon-ssm-agent.deb"
                    mkdir -p /etc/amazon/ssm
                    echo '{"Agent": {"Region": "${AWS::Region}", "UseDualStackEndpoint": true}}' > /etc/amazon/ssm/amazon-ssm-agent.json
                    patiently 'dpkg --install /var/cache/eip-agent/ssm-agent.deb'
                  - ""

  FirstNode:
    Type: AWS::EC2::Instance
    DependsOn: [DefaultRoute, DefaultIpv6Route, FirstSubnetRoutes]
    Properties:
      LaunchTemplate:
        LaunchTemplateId: !Ref NodeTemplate
        Version: !GetAtt NodeTemplate.LatestVersionNumber
      SubnetId: !Ref FirstSubnet
      PrivateIpAddress: !Ref FirstNodeAddress
      SourceDestCheck: false
      Tags:
        - {Key: Name, Value: !Sub "${ClusterId}-n1"}
        - {Key: "eip-arbiter:cluster", Value: !Ref ClusterId}

  SecondNode:
    Type: AWS::EC2::Instance
    DependsOn: [DefaultRoute, DefaultIpv6Route, SecondSubnetRoutes]
    Properties:
      LaunchTemplate:
        LaunchTemplateId: !Ref NodeTemplate
        Version: !GetAtt NodeTemplate.LatestVersionNumber
      SubnetId: !Ref SecondSubnet
      PrivateIpAddress: !Ref SecondNodeAddress
      SourceDestCheck: false
      Tags:
        - {Key: Name, Value: !Sub "${ClusterId}-n2"}
        - {Key: "eip-arbiter:cluster", Value: !Ref ClusterId}

  Address:
    # Not associated in here: that is the arbiter's job, and CloudFormation would take it back.
    Type: AWS::EC2::EIP
    DependsOn: GatewayAttachment
    Properties:
      Domain: vpc
      Tags:
        - {Key: Name, Value: !Ref ClusterId}
        - {Key: "eip-arbiter:cluster", Value: !Ref ClusterId}
        - {Key: "eip-arbiter:resource", Value: eip}
        - {Key: "eip-arbiter:stack", Value: !Ref ArbiterStack}

  EndpointGroup:
    Type: AWS::EC2::SecurityGroup
    Condition: HasEndpoints
    Properties:
      GroupDescription: The private way of the nodes to AWS
      VpcId: !Ref Network
      SecurityGroupIngress:
        - {IpProtocol: tcp, FromPort: 443, ToPort: 443, CidrIp: 10.0.0.0/16, Description: HTTPS}

  EventsEndpoint:
    Type: AWS::EC2::VPCEndpoint
    Condition: HasEndpoints
    Properties:
      ServiceName: !Sub com.amazonaws.${AWS::Region}.events
      VpcEndpointType: Interface
      VpcId: !Ref Network
      SubnetIds: [!Ref FirstSubnet, !Ref SecondSubnet]
      SecurityGroupIds: [!GetAtt EndpointGroup.GroupId]
      PrivateDnsEnabled: true

  SecretsEndpoint:
    Type: AWS::EC2::VPCEndpoint
    Condition: HasEndpoints
    Properties:
      ServiceName: !Sub com.amazonaws.${AWS::Region}.secretsmanager
      VpcEndpointType: Interface
      VpcId: !Ref Network
      SubnetIds: [!Ref FirstSubnet, !Ref SecondSubnet]
      SecurityGroupIds: [!GetAtt EndpointGroup.GroupId]
      PrivateDnsEnabled: true

  TableEndpoint:
    Type: AWS::EC2::VPCEndpoint
    Condition: HasEndpoints
    Properties:
      ServiceName: !Sub com.amazonaws.${AWS::Region}.dynamodb
      VpcEndpointType: Gateway
      VpcId: !Ref Network
      RouteTableIds: [!Ref Routes]

Outputs:
  PublicAddress:
    Description: The Elastic IP; its page says which node answers
    Value: !Ref Address
  FirstInstance:
    Value: !Ref FirstNode
  SecondInstance:
    Value: !Ref SecondNode
  ClientSubnet:
    Condition: HasOverlay
    Description: A subnet from which a client reaches the overlay address
    Value: !Ref FirstClientSubnet
