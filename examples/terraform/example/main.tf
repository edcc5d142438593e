# Deploys the arbiter for two existing nodes and an Elastic IP that follows the Pacemaker resource `eip`.

provider "aws" {
  region = "eu-central-1"

  # Without this block, a configuration that also manages the instances would remove the module's tags.
  ignore_tags {
    key_prefixes = ["eip-arbiter:"]
  }
}

module "control_plane" {
  source = "../control-plane"

  release    = "0.7.0"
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
