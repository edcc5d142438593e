AWSTemplateFormatVersion: "2010-09-09"
Description: EIP Arbiter acceptance test, the resources that only the checks need

Parameters:
  BusName:
    Type: String

Resources:
  OtherAddress:
    # This Elastic IP does not belong to the cluster, so no node may take it.
    Type: AWS::EC2::EIP
    Properties:
      Domain: vpc

  Queue:
    Type: AWS::SQS::Queue

  ArbiterEvents:
    Type: AWS::Events::Rule
    Properties:
      EventBusName: !Ref BusName
      EventPattern: {source: [eip-arbiter], detail-type: [Address Moved]}
      Targets: [{Id: queue, Arn: !GetAtt Queue.Arn}]

  QueuePolicy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref Queue]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: {Service: events.amazonaws.com}
            Action: sqs:SendMessage
            Resource: !GetAtt Queue.Arn
            Condition: {ArnEquals: {aws:SourceArn: !GetAtt ArbiterEvents.Arn}}

Outputs:
  OtherAllocationId:
    Value: !GetAtt OtherAddress.AllocationId
  QueueUrl:
    Value: !Ref Queue
