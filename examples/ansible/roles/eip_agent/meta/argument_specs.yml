---
argument_specs:
  main:
    short_description: Installs and configures the agent, and connects Pacemaker with it
    options:
      eip_agent_cluster_id:
        description: The value of the tag eip-arbiter:cluster.
        type: str
        required: true
      eip_agent_bus:
        description: The output BusName of the control plane's stack.
        type: str
        required: true
      eip_agent_table:
        description: The output TableName of the control plane's stack.
        type: str
        required: true
      eip_agent_function_url:
        description: The output FunctionUrl of the control plane's stack, or none.
        type: str
        required: true
      eip_agent_package:
        description: A .deb or .rpm on the machine that runs Ansible, or a name in a repository.
        type: str
      eip_agent_package_key:
        description: The public key that signed an .rpm, on the machine that runs Ansible.
        type: str
      eip_agent_resources:
        description: The Pacemaker resources that addresses follow.
        type: list
        elements: str
      eip_agent_settings:
        description: More lines of eip-agent.conf.
        type: dict
      eip_agent_guard:
        description: Whether the metadata service is closed to other users.
        type: bool
      eip_agent_guard_users:
        description: Further users who may reach the metadata service.
        type: list
        elements: str
      eip_agent_pacemaker:
        description: Whether the role runs eip-agent setup.
        type: bool
      eip_agent_with:
        description: The Pacemaker resource or group that needs the address, or none.
        type: str
