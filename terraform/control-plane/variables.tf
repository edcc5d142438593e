variable "name" {
  description = "The stack's name. The bus, the dashboard and the log group are named after it."
  type        = string
  default     = "eip-arbiter"

  validation {
    condition     = can(regex("^[A-Za-z][A-Za-z0-9-]{0,63}$", var.name))
    error_message = "The stack name must start with a letter and consist of at most 64 letters, digits and hyphens."
  }
}

variable "release" {
  description = "The version to deploy, such as 0.11.0."
  type        = string

  validation {
    condition     = can(regex("^[0-9]+\\.[0-9]+\\.[0-9]+", var.release))
    error_message = "The release must be a version number, such as 0.11.0."
  }
}

variable "bucket" {
  description = "An S3 bucket in this Region with the contents of the release's stack/ folder under eip-arbiter/VERSION/."
  type        = string

  validation {
    condition     = can(regex("^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$", var.bucket))
    error_message = "The value is not a valid S3 bucket name."
  }
}

variable "parameters" {
  description = "Parameters of the template, such as NotifyEmail, EnableFunctionUrl and RouteTablesRole. See docs/reference/configuration.md."
  type        = map(string)
  default     = {}

  validation {
    condition     = length(setintersection(keys(var.parameters), ["CodeBucket", "CodePrefix"])) == 0
    error_message = "Do not set CodeBucket or CodePrefix. Use the variables bucket and release instead."
  }
}
