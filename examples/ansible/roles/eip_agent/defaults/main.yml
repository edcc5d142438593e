---
# Path of the public key that signed the .rpm, on the control node. Without a key, dnf and zypper skip all
# signature checks when they install the file, including the checks of its dependencies.
eip_agent_package_key: ""

# The Pacemaker resources that the floating IPs follow.
eip_agent_resources: [eip]

# Let a node move the floating IPs itself while the arbiter is down. This role grants no AWS permissions, so use
# the same choice as for `eip-arbiter join` or the Terraform module. Their default is off for overlay IPs.
eip_agent_fallback: true

# Additional settings, such as {proxy: "http://proxy.example:3128"}. See `man eip-agent.conf`.
eip_agent_settings: {}

# Block the instance metadata service for all users except root, the agent and eip_agent_guard_users. This is
# off by default, because your own programs may need the instance role.
eip_agent_guard: false
eip_agent_guard_users: []

# Run `eip-agent setup`, which creates no resources, so those in eip_agent_resources must exist. To replace
# awseip or a similar resource agent, setup needs the agent on all nodes of the cluster.
eip_agent_pacemaker: true

# Confirm that the database starts read-only. Read about --allow-dummy in `man eip-agent` first.
eip_agent_allow_dummy: false
