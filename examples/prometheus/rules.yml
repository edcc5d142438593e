# Alert rules for the agents' metrics. They do not depend on AWS, so they also work during an AWS outage. See
# docs/monitoring.md. Replace docs/runbook.md with the URL of your copy of the runbook.
#
# A critical alert means that clients are affected. A warning means that the service is running, but a
# failover might not work. Each `for` duration is longer than a failover.
#
# Clusters in different environments may have the same ID, so the rules also match on the target label env. If
# you use a different label for the environment, replace env in this file.
groups:
  - name: eip-agent
    rules:
      # node_exporter keeps serving the metrics file after the agent stops. The rules below use the file's age
      # to ignore stale metrics.
      - record: node:eip_agent_export_age_seconds
        expr: time() - eip_agent_last_export_timestamp_seconds

      - alert: EipAgentGone
        # Ignore the instance labels, so that replacing a node under the same name does not fire the alert.
        expr: >-
          time() - max without (instance, instance_id) (
            last_over_time(eip_agent_last_export_timestamp_seconds[7d])
          ) > 120
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The EIP Arbiter agent on {{ $labels.node_name }} ({{ $labels.cluster_id }}) is not exporting metrics
          description: >-
            The latest metrics are {{ $value | humanizeDuration }} old. The node is down, the agent is
            stopped, or Prometheus is not scraping it. Run systemctl status eip-agent on the node. If you
            removed the node, silence this alert for 7 days.
          runbook_url: docs/runbook.md#node

      - alert: EipNodeCannotReachAws
        # A node can report via either EventBridge or the function URL, but reads its state only from
        # DynamoDB.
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
            The service and the address stay where they are, but this node can neither report nor take over.
            If only this node is affected, run eip-agent doctor to check its network route and IAM role. If
            all nodes are affected, AWS is unreachable.
          runbook_url: docs/runbook.md#arbiter-unreachable

      - alert: EipNodeNotRegistered
        expr: eip_agent_registered == 0 and node:eip_agent_export_age_seconds < 120
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The arbiter is ignoring {{ $labels.node_name }} ({{ $labels.cluster_id }})
          description: The instance is not registered with the arbiter. Check its tag eip-arbiter:cluster.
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
            Either clients cannot reach {{ $labels.resource }}, or the agent on the active node is not
            reporting. First check whether the service responds.
          runbook_url: docs/runbook.md#down

      - alert: EipAddressHeldButNotServed
        expr: >-
          eip_agent_address_held == 1
          and ignoring (address, state) eip_agent_resource_state{state="started"} == 0
          and ignoring (resource, address) node:eip_agent_export_age_seconds < 120
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_name }} ({{ $labels.cluster_id }}) has {{ $labels.address }} but is not running {{ $labels.resource }}"
          description: >-
            Clients are reaching a node that is not running the service. To find the cause, run pcs status and
            crm_resource --why --resource {{ $labels.resource }}.
          runbook_url: docs/runbook.md#failover

      - alert: EipSplitView
        # Fire only if the peer's agent is running, because a node that is down cannot cause a split-brain.
        expr: >-
          eip_agent_peer_reachable == 0
          and ignoring (peer) node:eip_agent_export_age_seconds < 120
          and on (cluster_id, env, peer)
          label_replace(node:eip_agent_export_age_seconds < 120, "peer", "$1", "node_name", "(.*)")
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_name }} ({{ $labels.cluster_id }}) cannot reach {{ $labels.peer }}, which is running"
          description: >-
            The network between the nodes is partitioned, or Corosync or Pacemaker has stopped on {{
            $labels.peer }}. The address stays on the active node.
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
          summary: Pacemaker cannot move {{ $labels.resource }} if the active node of {{ $labels.cluster_id }} fails
          description: No standby node can run the resource. To find the cause, run eip-arbiter doctor or eip-agent status.
          runbook_url: docs/runbook.md#failover

      - alert: EipReadinessUnknown
        expr: >-
          node:eip_agent_export_age_seconds < 120
          unless ignoring (resource) eip_agent_failover_possible
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Failover readiness is unknown on {{ $labels.node_name }} ({{ $labels.cluster_id }})
          description: >-
            The agent cannot query Pacemaker's scheduler, or the node is not a member of the cluster. Run
            eip-agent doctor on the node.
          runbook_url: docs/runbook.md#failover
