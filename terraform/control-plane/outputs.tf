output "name" {
  description = "The stack's name, for the cluster module."
  # Unlike the name, the ID is unknown until the stack exists, so the cluster module waits for the stack.
  value = split("/", aws_cloudformation_stack.arbiter.id)[1]
}

output "bus_name" {
  description = "The event bus that the nodes report to."
  value       = aws_cloudformation_stack.arbiter.outputs["BusName"]
}

output "table_name" {
  description = "The DynamoDB table from which the nodes read the cluster state."
  value       = aws_cloudformation_stack.arbiter.outputs["TableName"]
}

output "function_url" {
  description = "The function URL to which the nodes also send urgent reports, or none."
  value       = aws_cloudformation_stack.arbiter.outputs["FunctionUrl"]
}

output "node_policy_arn" {
  description = "The IAM policy for the nodes' role."
  value       = aws_cloudformation_stack.arbiter.outputs["NodePolicyArn"]
}

output "operator_policy_arn" {
  description = "The IAM policy for cluster operators."
  value       = aws_cloudformation_stack.arbiter.outputs["OperatorPolicyArn"]
}

output "read_only_policy_arn" {
  description = "The IAM policy for users who may only inspect clusters."
  value       = aws_cloudformation_stack.arbiter.outputs["ReadOnlyPolicyArn"]
}

output "api_function" {
  description = "The Lambda function that handles operator requests, such as status and failover."
  value       = aws_cloudformation_stack.arbiter.outputs["ApiFunction"]
}

output "alert_topic_arn" {
  description = "The SNS topic that receives all alerts and alarms."
  value       = aws_cloudformation_stack.arbiter.outputs["AlertTopicArn"]
}

output "dashboard_url" {
  description = "The URL of the CloudWatch dashboard for all clusters."
  value       = aws_cloudformation_stack.arbiter.outputs["DashboardUrl"]
}
