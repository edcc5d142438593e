# Two nodes that exist already, and the Elastic IP that follows the Pacemaker resource `eip`.

provider "aws" {
  region = "eu-central-1"

  # Where this configuration also makes the instances, it would otherwise take the module's tags away.
  ignore_tags {
    key_prefixes = ["eip-arbiter:"]
  }
}

module "control_plane" {
  source = "../control-plane"

  release    = "0.3.0"
  bucket     = "my-bucket"
  parameters = { NotifyEmail = "sre@example.com" }
}

module "web" {
  source = "../cluster"

  arbiter    = module.control_plane
  cluster_id = "web"
  node_role  = "my-node-role"
  nodes = {
    n1 = { instance_id = "i-0123456789abcdef0" }
    n2 = { instance_id = "i-0fedcba9876543210" }
  }
  addresses = {
    eip = { allocation_id = "eipalloc-0123456789abcdef0" }
  }
}

output "agent_conf" {
  value = module.web.agent_conf
}
