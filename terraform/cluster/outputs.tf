output "agent_conf" {
  description = "Contents of /etc/eip-agent/eip-agent.conf for every node of this cluster."
  value       = <<-CONF
    [agent]
    cluster_id = ${var.cluster_id}
    bus = ${data.aws_cloudformation_stack.arbiter.outputs["BusName"]}
    table = ${data.aws_cloudformation_stack.arbiter.outputs["TableName"]}
    function_url = ${data.aws_cloudformation_stack.arbiter.outputs["FunctionUrl"]}
    resources = ${join(", ", concat(keys(var.addresses), keys(var.overlay_ips)))}
    fallback = ${local.has_fallback ? "on" : "off"}
  CONF
}
