AWSTemplateFormatVersion: "2010-09-09"
Description: EIP Arbiter acceptance test, fallback network for when the example cluster fails to deploy

# The logical IDs match those in examples/cluster/template.yaml.
Resources:
  Network:
    Type: AWS::EC2::VPC
    Properties: {CidrBlock: 10.0.0.0/16}
  Gateway:
    Type: AWS::EC2::InternetGateway
  GatewayAttachment:
    Type: AWS::EC2::VPCGatewayAttachment
    Properties: {VpcId: !Ref Network, InternetGatewayId: !Ref Gateway}
  FirstSubnet:
    Type: AWS::EC2::Subnet
    Properties:
      VpcId: !Ref Network
      CidrBlock: 10.0.0.0/24
      AvailabilityZone: !Select [0, !GetAZs ""]
  Routes:
    Type: AWS::EC2::RouteTable
    Properties: {VpcId: !Ref Network}
