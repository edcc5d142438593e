# Alerts on the metrics of the agents, docs/monitoring.md. They need no AWS account, and still work while AWS does not.
# Replace docs/runbook.md by the address where your people read the runbook.
#
# critical: clients notice it now. warning: the service runs, but a failover may not work.
# Each `for` is longer than a failover takes.
#
# Clusters of two environments may have the same id. The label env of their targets tells them apart. If your Prometheus
# has another label for that, replace env in this file.
groups:
  - name: eip-agent
    rules:
      # node_exporter shows the agent's last file even if the agent is dead. The rules below use this age to ignore it.
      - record: node:eip_agent_export_age_seconds
        expr: time() - eip_agent_last_export_timestamp_seconds

      - alert: EipAgentGone
        # A node that was replaced under the same name has another instance, and is not gone.
        expr: >-
          time() - max without (instance, instance_id) (
            last_over_time(eip_agent_last_export_timestamp_seconds[7d])
          ) > 120
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The EIP Arbiter agent on {{ $labels.node_name }} ({{ $labels.cluster_id }}) is gone
          description: >-
            It has written no metrics for {{ $value | humanizeDuration }}. The node is down, the agent is stopped, or
            nobody scrapes it. On the node: systemctl status eip-agent. If you removed the node, silence this alert for
            7 days.
          runbook_url: docs/runbook.md#node

      - alert: EipNodeCannotReachAws
        # Reports have two paths, and one is enough. The state has one.
        expr: >-
          (
            max without (call) (eip_agent_call_success{call=~"eventbridge|function_url"}) == 0
            or max without (call) (eip_agent_call_success{call="dynamodb"}) == 0
          )
          and node:eip_agent_export_age_seconds < 120
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_name }} ({{ $labels.cluster_id }}) cannot reach AWS"
          description: >-
            The service and the address stay where they are, but this node can neither report nor take over. If it is
            the only one, check its route and its role: eip-agent doctor. If all nodes have this alert, AWS is
            unreachable.
          runbook_url: docs/runbook.md#arbiter-unreachable

      - alert: EipNodeNotRegistered
        expr: eip_agent_registered == 0 and node:eip_agent_export_age_seconds < 120
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The control plane ignores {{ $labels.node_name }} ({{ $labels.cluster_id }})
          description: It does not know this instance. Check the instance's tag eip-arbiter:cluster.
          runbook_url: docs/runbook.md#rejectedreportsalarm

      - alert: EipAddressNotAssociated
        expr: >-
          max by (cluster_id, env, resource, address) (
            eip_agent_address_associated
            and ignoring (resource, address) node:eip_agent_export_age_seconds < 120
          ) == 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: No node of {{ $labels.cluster_id }} reports that it has {{ $labels.address }}
          description: >-
            Either clients cannot reach {{ $labels.resource }}, or the agent on the active node does not report. First
            check whether the service answers.
          runbook_url: docs/runbook.md#down

      - alert: EipAddressHeldButNotServed
        expr: >-
          eip_agent_address_held == 1
          and ignoring (address, state) eip_agent_resource_state{state="started"} == 0
          and ignoring (resource, address) node:eip_agent_export_age_seconds < 120
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_name }} ({{ $labels.cluster_id }}) has {{ $labels.address }}, and does not run {{ $labels.resource }}"
          description: >-
            Clients reach a node that does not serve. pcs status and crm_resource --why --resource {{ $labels.resource }}
            say why Pacemaker does not start it.
          runbook_url: docs/runbook.md#failover

      - alert: EipSplitView
        # Only a node whose agent is alive can be on the other side of a split. A dead node is no split-brain.
        expr: >-
          eip_agent_peer_reachable == 0
          and ignoring (peer) node:eip_agent_export_age_seconds < 120
          and on (cluster_id, env, peer)
          label_replace(node:eip_agent_export_age_seconds < 120, "peer", "$1", "node_name", "(.*)")
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_name }} ({{ $labels.cluster_id }}) does not see {{ $labels.peer }}, which is alive"
          description: >-
            The network between the nodes is cut, or Corosync or Pacemaker is dead on {{ $labels.peer }}. The address
            stays on the active node.
          runbook_url: docs/runbook.md#split-brain

      - alert: EipFailoverImpossible
        expr: >-
          min by (cluster_id, env, resource) (
            eip_agent_failover_possible
            and ignoring (resource) node:eip_agent_export_age_seconds < 120
          ) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: If the active node of {{ $labels.cluster_id }} fails now, Pacemaker starts {{ $labels.resource }} nowhere
          description: There is no standby that could run it. The command doctor and eip-agent status say why.
          runbook_url: docs/runbook.md#failover

      - alert: EipReadinessUnknown
        expr: >-
          node:eip_agent_export_age_seconds < 120
          unless ignoring (resource) eip_agent_failover_possible
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Nobody knows whether a failover would work, says {{ $labels.node_name }} ({{ $labels.cluster_id }})
          description: >-
            The agent cannot ask Pacemaker's scheduler on this node, or the node is not a member of the cluster. On the
            node: eip-agent doctor.
          runbook_url: docs/runbook.md#failover
