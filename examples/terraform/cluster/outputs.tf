output "agent_conf" {
  description = "Contents of /etc/eip-agent/eip-agent.conf for every node of this cluster."
  value       = <<-CONF
    [agent]
    cluster_id = ${var.cluster_id}
    bus = ${var.arbiter.bus_name}
    table = ${var.arbiter.table_name}
    function_url = ${var.arbiter.function_url}
    resources = ${join(", ", concat(keys(var.addresses), keys(var.overlay_ips)))}
    fallback = ${local.has_fallback ? "on" : "off"}
  CONF
}
