---
# The agent's package: a .deb or .rpm on the machine that runs Ansible, or its name in a repository.
eip_agent_package: eip-agent

# The public key that signed an .rpm, on the machine that runs Ansible. Without it, dnf and zypper check no
# signatures when they install a file, not even those of packages that it depends on.
eip_agent_package_key: ""

# The Pacemaker resources that addresses follow.
eip_agent_resources: [eip]

# More lines of eip-agent.conf, such as {proxy: "http://proxy.example:3128"}. man eip-agent.conf has them all.
eip_agent_settings: {}

# Closes the metadata service to all users but root, the agent and these. This is off because programs of
# yours may use the instance's role.
eip_agent_guard: false
eip_agent_guard_users: []

# Runs `eip-agent setup`, which needs the agent on all nodes of the cluster.
eip_agent_pacemaker: true

# The resource or group that needs the address, or none. Set it if `eip-agent setup` asks for --with.
eip_agent_with: ""
