# Changes an Elastic IP without suspending failover. Terraform tags the new IP, lets the arbiter switch to it, and only
# then removes the old IP's tags. If an apply stops at any point, the IP that the arbiter uses has its tags.

locals {
  replacements = { for resource, address in var.addresses : resource => address if contains(keys(address.options), "replaces") }
}

# Unlike aws_eip, this lookup does not fail after the old IP has been released.
data "aws_eips" "replaced" {
  for_each = local.replacements

  filter {
    name   = "public-ip"
    values = [each.value.options["replaces"]]
  }
}

# The arbiter ignores a new IP that does not name the old one, and the old IP would lose its tags.
data "aws_eips" "tagged" {
  for_each = var.addresses

  tags = merge(local.cluster, { "eip-arbiter:resource" = each.key, "eip-arbiter:stack" = var.stack })

  lifecycle {
    postcondition {
      condition = length(setsubtract(
        self.allocation_ids,
        concat([each.value.allocation_id], try(data.aws_eips.replaced[each.key].allocation_ids, [])),
      )) == 0
      error_message = "The resource ${each.key} of ${var.cluster_id} has another Elastic IP than ${each.value.allocation_id}. These IPs have its tags: ${join(", ", self.public_ips)}. Correct allocation_id, or set the option replaces to the old IP."
    }
  }
}

resource "aws_lambda_invocation" "replace" {
  count = length(local.replacements) > 0 ? 1 : 0

  function_name = data.aws_cloudformation_stack.arbiter.outputs["ApiFunction"]
  input = jsonencode({
    action   = "sync"
    cluster  = var.cluster_id
    replaces = [for address in local.replacements : address.options["replaces"]]
    or_fail  = true
  })
  triggers = { for resource, address in local.replacements : resource => address.allocation_id }

  depends_on = [aws_ec2_tag.cluster, aws_iam_role_policy.fallback]

  lifecycle {
    # A refusal does not fail the invocation. A cluster that has never reported has no IP to replace.
    postcondition {
      condition     = try(jsondecode(self.result).reason_code == "unknown_cluster", false) || jsondecode(self.result).outcome != "refused"
      error_message = "The arbiter has refused to replace the IP: ${jsondecode(self.result).message}. Update the stack to this module's version, and apply again with -replace for this resource."
    }
  }
}
