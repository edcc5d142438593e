output "bus_name" {
  description = "The event bus that the nodes report to."
  value       = aws_cloudformation_stack.arbiter.outputs["BusName"]
}

output "table_name" {
  description = "The table with the state, which the nodes read."
  value       = aws_cloudformation_stack.arbiter.outputs["TableName"]
}

output "function_url" {
  description = "The second way for urgent reports, or none."
  value       = aws_cloudformation_stack.arbiter.outputs["FunctionUrl"]
}

output "node_policy_arn" {
  description = "The policy for the role of the nodes. The module cluster attaches it."
  value       = aws_cloudformation_stack.arbiter.outputs["NodePolicyArn"]
}

output "operator_policy_arn" {
  description = "The policy for the people who operate the clusters."
  value       = aws_cloudformation_stack.arbiter.outputs["OperatorPolicyArn"]
}

output "api_function" {
  description = "The function that takes the operator's verbs."
  value       = aws_cloudformation_stack.arbiter.outputs["ApiFunction"]
}

output "alert_topic_arn" {
  description = "The SNS topic of all events and alarms."
  value       = aws_cloudformation_stack.arbiter.outputs["AlertTopicArn"]
}

output "dashboard_url" {
  description = "The dashboard of all clusters."
  value       = aws_cloudformation_stack.arbiter.outputs["DashboardUrl"]
}
