# Deploys the EIP Arbiter stack from a release in your S3 bucket. One stack serves an account and Region.

terraform {
  required_version = ">= 1.3"
  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = ">= 3.39"
    }
  }
}

data "aws_region" "current" {}

data "aws_partition" "current" {}

locals {
  prefix = "eip-arbiter/${var.release}/"
  # Newer AWS providers deprecate `id` and `name`, and older ones lack `region`. All have this host name.
  region = split(".", data.aws_region.current.endpoint)[1]
  bucket = "https://s3.${local.region}.${data.aws_partition.current.dns_suffix}/${var.bucket}"
}

resource "aws_cloudformation_stack" "arbiter" {
  name         = var.name
  template_url = "${local.bucket}/${local.prefix}template.yaml"
  # The template creates IAM roles and uses the SAM transform.
  capabilities = ["CAPABILITY_IAM", "CAPABILITY_AUTO_EXPAND"]
  parameters   = merge(var.parameters, { CodeBucket = var.bucket, CodePrefix = local.prefix })
}
