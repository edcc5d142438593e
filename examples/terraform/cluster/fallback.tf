# The permissions with which a node moves the floating IPs itself while the arbiter is down. The policy and its
# name are the same as those of `eip-arbiter join`.

data "aws_region" "current" {}

data "aws_partition" "current" {}

data "aws_caller_identity" "current" {
  count = local.has_fallback ? 1 : 0
}

data "aws_network_interfaces" "primary" {
  for_each = { for name, node in var.nodes : name => node.instance_id if local.has_fallback && !contains(keys(node.options), "interface") }

  filter {
    name   = "attachment.instance-id"
    values = [each.value]
  }
  filter {
    name   = "attachment.device-index"
    values = ["0"]
  }
}

locals {
  has_fallback = coalesce(var.fallback, length(var.overlay_ips) == 0)

  # The attribute `region` requires AWS provider 6, which deprecates `name`. The host name works in all versions.
  region     = split(".", data.aws_region.current.endpoint)[1]
  arn_prefix = "arn:${data.aws_partition.current.partition}:ec2:${local.region}:${join("", data.aws_caller_identity.current[*].account_id)}"

  instance_arn_tags = { for name, node in var.nodes : name => {
    for key in ["eip-arbiter:instance-arn"] : key => "${local.arn_prefix}:instance/${node.instance_id}" if local.has_fallback
  } }

  in_cluster = { "aws:ResourceTag/eip-arbiter:cluster" = var.cluster_id }
  is_caller  = { "aws:ResourceTag/eip-arbiter:instance-arn" = "$${ec2:SourceInstanceARN}" }
  read_statement = {
    Effect   = "Allow"
    Action   = ["ec2:DescribeAddresses", "ec2:DescribeInstances", "ec2:DescribeRouteTables"]
    Resource = "*"
  }
  # A node may associate only the cluster's Elastic IPs, and only with itself.
  address_statements = [
    {
      Effect    = "Allow"
      Action    = "ec2:AssociateAddress"
      Resource  = sort([for address in var.addresses : "${local.arn_prefix}:elastic-ip/${address.allocation_id}"])
      Condition = { StringEquals = local.in_cluster }
    },
    {
      Effect    = "Allow"
      Action    = "ec2:AssociateAddress"
      Resource  = ["${local.arn_prefix}:instance/*", "${local.arn_prefix}:network-interface/*"]
      Condition = { StringEquals = merge(local.in_cluster, local.is_caller) }
    },
  ]
  # IAM has no condition key for a route's destination or target.
  route_statements = [{
    Effect   = "Allow"
    Action   = "ec2:ReplaceRoute"
    Resource = sort([for id in merge(values(var.overlay_ips)[*].route_tables...) : "${local.arn_prefix}:route-table/${id}"])
  }]
}

resource "aws_iam_role_policy" "fallback" {
  count = local.has_fallback ? 1 : 0

  name = "eip-arbiter-fallback-${local.region}-${var.cluster_id}"
  role = var.node_role
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = concat(
      [local.read_statement],
      [for statement in local.address_statements : statement if length(var.addresses) > 0],
      [for statement in local.route_statements : statement if length(var.overlay_ips) > 0],
    )
  })
}
