AWSTemplateFormatVersion: "2010-09-09"
Description: An account in which nothing is deployed yet; the embedded AWS begins with one stack
Transform: AWS::Serverless-2016-10-31
Resources:
  Nothing:
    Type: AWS::SQS::Queue
