variable "arbiter" {
  description = "The module control-plane, or an object with the same outputs of its stack."
  type = object({
    bus_name        = string
    table_name      = string
    function_url    = string
    node_policy_arn = string
  })
}

variable "cluster_id" {
  description = "The cluster's id: the value of its tags, and cluster_id in the agent's configuration."
  type        = string

  validation {
    condition     = can(regex("^[A-Za-z0-9_][A-Za-z0-9._-]{0,63}$", var.cluster_id))
    error_message = "An id has at most 64 letters, digits, dots, hyphens and underscores."
  }
}

variable "nodes" {
  description = <<-TEXT
    The nodes by their names. options are the optional tags of an instance without their prefix, such as
    { priority = "1" }. A node with several network interfaces needs { interface = "eni-..." }.
  TEXT
  type = map(object({
    instance_id = string
    options     = optional(map(string), {})
  }))

  validation {
    condition     = length(var.nodes) > 1
    error_message = "A failover needs two nodes or more."
  }
  validation {
    condition = alltrue([for node in values(var.nodes) : length(setsubtract(keys(node.options),
    ["interface", "nofailover", "priority"])) == 0])
    error_message = "The options of a node are interface, nofailover and priority."
  }
}

variable "addresses" {
  description = <<-TEXT
    The Elastic IPs by the Pacemaker resource that each one follows, such as { eip = { allocation_id =
    "eipalloc-..." } }. options are the optional tags of an address without their prefix.
  TEXT
  type = map(object({
    allocation_id = string
    options       = optional(map(string), {})
  }))
  default = {}

  validation {
    condition = alltrue([for address in values(var.addresses) : length(setsubtract(keys(address.options),
    ["private-ip-index", "require-address"])) == 0])
    error_message = "The options of an address are private-ip-index and require-address."
  }
}

variable "overlay_ips" {
  description = <<-TEXT
    The overlay addresses by the Pacemaker resource that each one follows, such as { vip = { destination =
    "10.99.0.10/32", route_tables = { a = "rtb-...", b = "rtb-..." } } }. The names of the tables are yours, and
    each table has one name for all addresses. The control plane needs the parameter EnableOverlayIps = "true".
  TEXT
  type = map(object({
    destination  = string
    route_tables = map(string)
    options      = optional(map(string), {})
  }))
  default = {}

  validation {
    condition = alltrue([for address in values(var.overlay_ips) : length(setsubtract(keys(address.options),
    ["require-address"])) == 0])
    error_message = "The only option of an overlay address is require-address."
  }

  validation {
    # The tag that lets the arbiter change a table is made once for each name.
    condition = alltrue([for name in distinct(flatten([for address in values(var.overlay_ips) : keys(address.route_tables)])) :
    length(distinct([for address in values(var.overlay_ips) : address.route_tables[name] if contains(keys(address.route_tables), name)])) == 1])
    error_message = "The same name stands for different route tables. Give each route table a name of its own."
  }
}

variable "node_role" {
  description = "The name of the nodes' IAM role."
  type        = string
}
