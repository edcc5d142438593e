variable "name" {
  description = "The stack's name. The bus, the dashboard and the log groups are named after it."
  type        = string
  default     = "eip-arbiter"

  validation {
    condition     = can(regex("^[A-Za-z][A-Za-z0-9-]{0,63}$", var.name))
    error_message = "A stack's name begins with a letter and has at most 64 letters, digits and hyphens."
  }
}

variable "release" {
  description = "The version to deploy, such as 0.3.0."
  type        = string

  validation {
    condition     = can(regex("^[0-9]+\\.[0-9]+\\.[0-9]+", var.release))
    error_message = "A version has three numbers, such as 0.3.0."
  }
}

variable "bucket" {
  description = "Your bucket in this region. The release's folder stack/ is in it, under eip-arbiter/VERSION/."
  type        = string

  validation {
    condition     = can(regex("^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$", var.bucket))
    error_message = "This is no name of a bucket."
  }
}

variable "parameters" {
  description = "Parameters of the template, such as { NotifyEmail = \"sre@example.com\" }."
  type        = map(string)
  default     = {}

  validation {
    condition     = length(setintersection(keys(var.parameters), ["CodeBucket", "CodePrefix"])) == 0
    error_message = "The variables bucket and release say where the code is."
  }
}
