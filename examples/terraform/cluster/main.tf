# One Pacemaker cluster: the tags by which the arbiter knows it, and the rights of its nodes.

terraform {
  required_version = ">= 1.3"
  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = ">= 3.39"
    }
  }
}

locals {
  cluster = { "eip-arbiter:cluster" = var.cluster_id }
  tagged = merge(
    { for name, node in var.nodes : "instance ${name}" => {
      id   = node.instance_id
      tags = merge(local.cluster, { for option, value in node.options : "eip-arbiter:${option}" => value })
    } },
    # Only a node with several interfaces needs the tag on one of them.
    { for name, node in var.nodes : "interface ${name}" => {
      id   = node.options["interface"]
      tags = local.cluster
    } if contains(keys(node.options), "interface") },
    { for resource, address in var.addresses : "address ${resource}" => {
      id = address.allocation_id
      tags = merge(
        local.cluster,
        # The bus has the name of its stack.
        { "eip-arbiter:resource" = resource, "eip-arbiter:stack" = var.arbiter.bus_name },
        { for option, value in address.options : "eip-arbiter:${option}" => value },
      )
    } },
    merge([for resource, address in var.overlay_ips : {
      for name, id in address.route_tables : "route table ${name} of ${resource}" => {
        id = id
        tags = {
          "eip-arbiter:route:${address.destination}" = join(" ", concat(
            [var.cluster_id, "resource=${resource}", "stack=${var.arbiter.bus_name}"],
            [for option, value in address.options : "${option}=${value}"],
          ))
        }
      }
    }]...),
    # Two addresses may share a table, which has this tag once.
    { for name, id in merge(values(var.overlay_ips)[*].route_tables...) : "route table ${name}" => {
      id   = id
      tags = { "eip-arbiter:routes" = "yes" }
    } },
  )
  tags = merge([
    for what, resource in local.tagged : {
      for key, value in resource.tags : "${what} ${key}" => { id = resource.id, key = key, value = value }
    }
  ]...)
}

resource "aws_ec2_tag" "arbiter" {
  for_each = local.tags

  resource_id = each.value.id
  key         = each.value.key
  value       = each.value.value
}

resource "aws_iam_role_policy_attachment" "nodes" {
  role       = var.node_role
  policy_arn = var.arbiter.node_policy_arn

  lifecycle {
    precondition {
      condition     = length(var.addresses) + length(var.overlay_ips) > 0
      error_message = "A cluster has one address or more."
    }

    # While a plan changes the stack, newer providers do not know its outputs. Terraform would then detach
    # the policy for as long as the stack updates, and no node could report.
    ignore_changes = [policy_arn]

    postcondition {
      condition     = self.policy_arn == var.arbiter.node_policy_arn
      error_message = <<-TEXT
        The nodes' role has another policy than this control plane's. To replace it, run this with the name
        of your module: terraform apply -replace=module.NAME.aws_iam_role_policy_attachment.nodes
      TEXT
    }
  }
}
