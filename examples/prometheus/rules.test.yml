# promtool test rules examples/prometheus/rules.test.yml
# Each test starts at time 0, so the export timestamp of a running agent equals the elapsed test time.
rule_files: [rules.yml]
evaluation_interval: 30s

tests:
  - name: After a failover in a three-node cluster, only the failed node has an alert
    interval: 1m
    input_series:
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n1"}
        values: 0+60x10 _x30
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n2"}
        values: 0+60x40
      - series: eip_agent_peer_reachable{cluster_id="web", node_name="n2", peer="n1"}
        values: 1x10 0x30
      - series: eip_agent_address_held{cluster_id="web", node_name="n2", resource="eip", address="203.0.113.7"}
        values: 0x10 1x30
      - series: eip_agent_resource_state{cluster_id="web", node_name="n2", resource="eip", state="started"}
        values: 0x12 1x28 # two minutes late
      - series: eip_agent_call_success{cluster_id="web", node_name="n2", call="eventbridge"}
        values: 1x10 0x1 1x29
      - series: eip_agent_failover_possible{cluster_id="web", node_name="n2", resource="eip"}
        values: 1x10 0x3 1x27
    promql_expr_test:
      - expr: sum(count_over_time(ALERTS{alertstate="firing", alertname!="EipAgentGone"}[40m]))
        eval_time: 40m
      - expr: ALERTS{alertstate="firing"}
        eval_time: 12m
      - expr: ALERTS{alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - labels: ALERTS{alertname="EipAgentGone", alertstate="firing", cluster_id="web", node_name="n1", severity="warning"}
            value: 1

  - name: Stale metrics from a stopped agent fire only EipAgentGone
    interval: 1m
    input_series:
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n1"}
        values: 0+60x5 300x35
      - series: eip_agent_call_success{cluster_id="web", node_name="n1", call="dynamodb"}
        values: 0x40
      - series: eip_agent_registered{cluster_id="web", node_name="n1"}
        values: 0x40
      - series: eip_agent_peer_reachable{cluster_id="web", node_name="n1", peer="n1"}
        values: 0x40
      - series: eip_agent_address_held{cluster_id="web", node_name="n1", resource="eip", address="203.0.113.7"}
        values: 1x40
      - series: eip_agent_resource_state{cluster_id="web", node_name="n1", resource="eip", state="started"}
        values: 0x40
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 35m
        exp_samples:
          - labels: ALERTS{alertname="EipAgentGone", alertstate="firing", cluster_id="web", node_name="n1", severity="warning"}
            value: 1
    alert_rule_test:
      - alertname: EipAgentGone
        eval_time: 35m
        exp_alerts:
          - exp_labels: {cluster_id: web, node_name: n1, severity: warning}
            exp_annotations:
              summary: The EIP Arbiter agent on n1 (web) is not exporting metrics
              description: >-
                The latest metrics are 30m 0s old. The node is down, the agent is stopped, or Prometheus is
                not scraping it. Run systemctl status eip-agent on the node. If you removed the node, silence
                this alert for 7 days.
              runbook_url: docs/runbook.md#node

  - name: The alert for a failed standby node keeps firing overnight
    interval: 10m
    input_series:
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n1"}
        values: 0 600 _x90
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 14h
        exp_samples:
          - labels: ALERTS{alertname="EipAgentGone", alertstate="firing", cluster_id="web", node_name="n1", severity="warning"}
            value: 1

  - name: A failure in production is not hidden by a test cluster with the same ID
    interval: 1m
    input_series:
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n1", env="production"}
        values: 0+60x10 _x30
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n1", env="test"}
        values: 0+60x40
      - series: eip_agent_failover_possible{cluster_id="web", node_name="n1", resource="eip", env="test"}
        values: 1x40
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n2", env="production"}
        values: 0+60x40
      - series: eip_agent_failover_possible{cluster_id="web", node_name="n2", resource="eip", env="production"}
        values: 1x10 0x30
      - series: eip_agent_peer_reachable{cluster_id="web", node_name="n2", peer="n1", env="production"}
        values: 1x10 0x30
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - labels: ALERTS{alertname="EipAgentGone", alertstate="firing", cluster_id="web", env="production", node_name="n1", severity="warning"}
            value: 1
          - labels: ALERTS{alertname="EipFailoverImpossible", alertstate="firing", cluster_id="web", env="production", resource="eip", severity="warning"}
            value: 1

  - name: Replacing a node under the same name fires no alert
    interval: 1m
    input_series:
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n1", instance="10.0.0.4:9100"}
        values: 0+60x10 _x30
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n1", instance="10.0.0.9:9100"}
        values: _x11 660+60x29
      - series: eip_agent_failover_possible{cluster_id="web", node_name="n1", resource="eip", instance="10.0.0.9:9100"}
        values: _x11 1x29
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m

  - name: A disassociated address fires an alert, but an address that moves does not
    interval: 1m
    input_series:
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n1", instance="10.0.0.4:9100"}
        values: 0+60x20
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n2", instance="10.0.1.4:9100"}
        values: 0+60x20
      - series: eip_agent_address_associated{cluster_id="web", node_name="n1", resource="eip", address="203.0.113.7", instance="10.0.0.4:9100"}
        values: 1x5 0x15
      - series: eip_agent_address_associated{cluster_id="web", node_name="n2", resource="eip", address="203.0.113.7", instance="10.0.1.4:9100"}
        values: 0x20
      - series: eip_agent_address_associated{cluster_id="web", node_name="n1", resource="db", address="203.0.113.8", instance="10.0.0.4:9100"}
        values: 1x5 0x15
      - series: eip_agent_address_associated{cluster_id="web", node_name="n2", resource="db", address="203.0.113.8", instance="10.0.1.4:9100"}
        values: 0x6 1x14 # a minute late
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="EipAddressNotAssociated", alertstate="firing", cluster_id="web", address="203.0.113.7", resource="eip", severity="critical"}
            value: 1

  - name: An alert fires if the active node fails and no other node receives the address
    interval: 1m
    input_series:
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n1"}
        values: 0+60x5 300x15
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n2"}
        values: 0+60x20
      - series: eip_agent_address_associated{cluster_id="web", node_name="n1", resource="eip", address="203.0.113.7"}
        values: 1x20 # node_exporter still serves the stale file
      - series: eip_agent_address_associated{cluster_id="web", node_name="n2", resource="eip", address="203.0.113.7"}
        values: 0x20
    promql_expr_test:
      - expr: ALERTS{alertstate="firing", severity="critical"}
        eval_time: 12m
        exp_samples:
          - labels: ALERTS{alertname="EipAddressNotAssociated", alertstate="firing", cluster_id="web", address="203.0.113.7", resource="eip", severity="critical"}
            value: 1

  - name: One working transport is enough for reports, but DynamoDB must be reachable
    interval: 1m
    input_series:
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n1"}
        values: 0+60x20
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n2"}
        values: 0+60x20
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n3"}
        values: 0+60x20
      - series: eip_agent_call_success{cluster_id="web", node_name="n1", call="eventbridge"}
        values: 0x20
      - series: eip_agent_call_success{cluster_id="web", node_name="n1", call="function_url"}
        values: 1x20
      - series: eip_agent_call_success{cluster_id="web", node_name="n2", call="eventbridge"}
        values: 0x20
      - series: eip_agent_call_success{cluster_id="web", node_name="n3", call="eventbridge"}
        values: 1x20
      - series: eip_agent_call_success{cluster_id="web", node_name="n3", call="dynamodb"}
        values: 0x20
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="EipNodeCannotReachAws", alertstate="firing", cluster_id="web", node_name="n2", severity="warning"}
            value: 1
          - labels: ALERTS{alertname="EipNodeCannotReachAws", alertstate="firing", cluster_id="web", node_name="n3", severity="warning"}
            value: 1

  - name: An alert fires if two running nodes cannot reach each other
    interval: 1m
    input_series:
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n1"}
        values: 0+60x20
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n2"}
        values: 0+60x20
      - series: eip_agent_peer_reachable{cluster_id="web", node_name="n1", peer="n2"}
        values: 0x20
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="EipSplitView", alertstate="firing", cluster_id="web", node_name="n1", peer="n2", severity="warning"}
            value: 1

  - name: An alert fires if the service is stopped on the active node, but not if its state is unknown
    interval: 1m
    input_series:
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n1"}
        values: 0+60x20
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="db", node_name="n1"}
        values: 0+60x20
      - series: eip_agent_address_held{cluster_id="web", node_name="n1", resource="eip", address="203.0.113.7"}
        values: 1x20
      - series: eip_agent_address_held{cluster_id="db", node_name="n1", resource="eip", address="203.0.113.8"}
        values: 1x20
      - series: eip_agent_resource_state{cluster_id="web", node_name="n1", resource="eip", state="started"}
        values: 0x20
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="EipAddressHeldButNotServed", alertstate="firing", cluster_id="web", node_name="n1", address="203.0.113.7", resource="eip", severity="critical"}
            value: 1

  - name: Alerts fire for a missing standby node, unknown readiness and an unregistered node
    interval: 1m
    input_series:
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n1"}
        values: 0+60x30
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="db", node_name="n1"}
        values: 0+60x30
      - series: eip_agent_failover_possible{cluster_id="web", node_name="n1", resource="eip"}
        values: 0x30
      - series: eip_agent_registered{cluster_id="web", node_name="n1"}
        values: 0x30
      - series: eip_agent_registered{cluster_id="db", node_name="n1"}
        values: 1x30
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: ALERTS{alertname="EipFailoverImpossible", alertstate="firing", cluster_id="web", resource="eip", severity="warning"}
            value: 1
          - labels: ALERTS{alertname="EipReadinessUnknown", alertstate="firing", cluster_id="db", node_name="n1", severity="warning"}
            value: 1
          - labels: ALERTS{alertname="EipNodeNotRegistered", alertstate="firing", cluster_id="web", node_name="n1", severity="warning"}
            value: 1
