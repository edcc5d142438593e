AWSTemplateFormatVersion: "2010-09-09"
Description: A placeholder, because the AWS emulator always starts with one stack
Transform: AWS::Serverless-2016-10-31
Resources:
  Placeholder:
    Type: AWS::SQS::Queue
