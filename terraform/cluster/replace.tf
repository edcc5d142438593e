# Changes an Elastic IP. Terraform moves the tags to the new IP, and makes the arbiter switch to it immediately. The
# lookups refuse a change that the arbiter would not apply, before the old IP loses its tags.
#
# `create_before_destroy` would keep those tags until after the switch. However, Terraform extends that setting to the
# user's instances, and it loses a tag that is replaced with itself, as it is if an ID is unknown during the plan.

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

data "aws_eips" "in_use" {
  for_each = local.replacements

  filter {
    name   = "allocation-id"
    values = [each.value.allocation_id]
  }
  filter {
    name   = "association-id"
    values = ["eipassoc-*"]
  }

  lifecycle {
    postcondition {
      condition     = length(setsubtract(self.allocation_ids, data.aws_eips.tagged[each.key].allocation_ids)) == 0
      error_message = "The new Elastic IP ${each.value.allocation_id} is in use. Disassociate it first, or use another IP."
    }
  }
}

data "aws_lambda_invocation" "status" {
  count = length(local.replacements) > 0 ? 1 : 0

  function_name = data.aws_cloudformation_stack.arbiter.outputs["ApiFunction"]
  input         = jsonencode({ action = "status", cluster = var.cluster_id })

  lifecycle {
    # A cluster that has never reported has no IP to replace.
    postcondition {
      condition     = can(jsondecode(self.result).removed_resources) || try(jsondecode(self.result).reason_code == "unknown_cluster", false)
      error_message = "The arbiter cannot change the Elastic IP, because it is failing or is older than this module. If the change is finished, remove the option replaces."
    }
  }
}

resource "aws_lambda_invocation" "replace" {
  count = length(local.replacements) > 0 ? 1 : 0

  function_name = data.aws_cloudformation_stack.arbiter.outputs["ApiFunction"]
  input = jsonencode({
    action   = "sync"
    cluster  = var.cluster_id
    replaces = join(",", [for address in local.replacements : address.options["replaces"]])
    or_fail  = true
  })
  triggers = { for resource, address in local.replacements : resource => address.allocation_id }

  depends_on = [aws_ec2_tag.cluster, aws_iam_role_policy.fallback]

  lifecycle {
    precondition {
      condition     = alltrue([for address in local.replacements : can(cidrnetmask("${address.options["replaces"]}/32"))])
      error_message = "The option replaces must be the old Elastic IP, such as 203.0.113.10."
    }
  }
}
