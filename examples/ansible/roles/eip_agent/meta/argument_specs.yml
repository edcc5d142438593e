---
argument_specs:
  main:
    short_description: Install and configure the agent, and run eip-agent setup
    options:
      eip_agent_cluster_id:
        description: The value of the tag eip-arbiter:cluster.
        type: str
        required: true
      eip_agent_bus:
        description: The output BusName of the EIP Arbiter stack.
        type: str
        required: true
      eip_agent_table:
        description: The output TableName of the EIP Arbiter stack.
        type: str
        required: true
      eip_agent_function_url:
        description: The output FunctionUrl of the EIP Arbiter stack, or none.
        type: str
        required: true
      eip_agent_package:
        description: Path of a .deb or .rpm on the control node.
        type: str
        required: true
      eip_agent_package_key:
        description: Path of the public key that signed the .rpm, on the control node.
        type: str
      eip_agent_resources:
        description: The Pacemaker resources that the floating IPs follow.
        type: list
        elements: str
      eip_agent_fallback:
        description: Whether a node moves the floating IPs itself while the arbiter is down.
        type: bool
      eip_agent_settings:
        description: Additional settings for eip-agent.conf.
        type: dict
      eip_agent_guard:
        description: Whether to block the instance metadata service for users other than root and the agent.
        type: bool
      eip_agent_guard_users:
        description: Additional users who may access the instance metadata service.
        type: list
        elements: str
      eip_agent_pacemaker:
        description: Whether the role runs eip-agent setup.
        type: bool
      eip_agent_allow_dummy:
        description: Whether the role passes --allow-dummy to eip-agent setup.
        type: bool
