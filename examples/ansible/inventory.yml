---
# Replace the last four values with your cluster ID and the outputs of your EIP Arbiter stack.
web:
  hosts:
    n1: {ansible_host: 10.0.0.10}
    n2: {ansible_host: 10.0.1.10}
  vars:
    eip_agent_package: ../../dist/eip-agent_0.7.0_all.deb
    eip_agent_cluster_id: web
    eip_agent_bus: eip-arbiter
    eip_agent_table: eip-arbiter-Table-1ABCDEFGHIJKL
    eip_agent_function_url: https://abcdefghijklmnopqrstuvwxyz012345.lambda-url.eu-central-1.on.aws/
