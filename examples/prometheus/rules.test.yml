# promtool test rules examples/prometheus/rules.test.yml
# The time of a test begins at 0, so a living agent's time of export is the time of the test.
rule_files: [rules.yml]
evaluation_interval: 30s

tests:
  - name: One of three nodes dies, and another one takes over. Only the dead node has an alert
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

  - name: The agent is dead, and node_exporter still shows its last file. Only its age counts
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
              summary: The EIP Arbiter agent on n1 (web) is gone
              description: >-
                It has written no metrics for 30m 0s. The node is down, the agent is stopped, or nobody scrapes it. On
                the node: systemctl status eip-agent. If you removed the node, silence this alert for 7 days.
              runbook_url: docs/runbook.md#node

  - name: A standby dies in the evening. The alert is still there in the morning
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

  - name: Production and a test environment have a cluster web each. A node of production dies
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

  - name: Another instance replaces a node, under the same name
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

  - name: EC2 has lost the association of one address. Another address moves to the other node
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

  - name: The active node is dead, and no other node gets the address
    interval: 1m
    input_series:
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n1"}
        values: 0+60x5 300x15
      - series: eip_agent_last_export_timestamp_seconds{cluster_id="web", node_name="n2"}
        values: 0+60x20
      - series: eip_agent_address_associated{cluster_id="web", node_name="n1", resource="eip", address="203.0.113.7"}
        values: 1x20 # node_exporter shows the last file
      - series: eip_agent_address_associated{cluster_id="web", node_name="n2", resource="eip", address="203.0.113.7"}
        values: 0x20
    promql_expr_test:
      - expr: ALERTS{alertstate="firing", severity="critical"}
        eval_time: 12m
        exp_samples:
          - labels: ALERTS{alertname="EipAddressNotAssociated", alertstate="firing", cluster_id="web", address="203.0.113.7", resource="eip", severity="critical"}
            value: 1

  - name: One path for reports is enough, but the state has only one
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

  - name: Both agents are alive and do not see each other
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

  - name: The active node does not run the service. A state that is unknown is no evidence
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

  - name: One cluster has no standby, another one has a node that does not know, and one node is not registered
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
