- name: service-is-down-behind-the-followed-resource
  description: >-
    The nodes are partitioned. On n1, the followed resource is started, but the rest of its group
    has been down for 15 s.
  nodes:
    n1: {next_within: 1 s, resources: {eip: started for 60 s}, lost: {n2: 30 s},
         challenging_for: 30 s, service: failed, service_down_for: 15 s}
    n2: {next_within: 1 s, resources: {eip: started for 25 s}, pending_claims: [eip],
         lost: {n1: 30 s}, challenging_for: 30 s, service: running, service_down_for: 0 s}
  addresses: {eip: {holder: n1}}
  expect: {rule: service-down, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): the service is down on n1"

- name: claimant-has-just-restarted-its-service
  description: A restarted service counts as running, although no monitor has checked it yet.
  extends: service-is-down-behind-the-followed-resource
  changes: {nodes.n1.service: crashing, nodes.n2.service: restarted}
  expect: {rule: service-down, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): the service is down on n1"

- name: claimant-lacks-only-a-new-resource
  description: A resource that has never run is not needed.
  extends: service-is-down-behind-the-followed-resource
  changes: {nodes.n2.service: new}
  expect: {rule: service-down, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): the service is down on n1"

- name: service-may-be-restarting-on-the-holder
  description: A restart in place does not move the IP.
  extends: service-is-down-behind-the-followed-resource
  changes: {nodes.n1.service_down_for: 14999 ms}
  near_miss: true
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: service-is-down-in-both-partitions
  description: A move would not help.
  extends: service-is-down-behind-the-followed-resource
  changes: {nodes.n2.service: stopped}
  near_miss: true
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: joining-instance-reports-a-running-service
  description: Any instance can send such a report.
  extends: service-is-down-behind-the-followed-resource
  changes: {confirmed: [n1], joining: [n2]}
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: survivor-lacks-a-part-of-the-service
  description: >-
    n1 has died. A colocated resource cannot run on n2, but the rest of the service may be serving.
  extends: service-is-down-behind-the-followed-resource
  changes: {nodes.n1.received: 4 s ago, nodes.n2.service: stopped, nodes.n2.service_down_for: 25 s,
            nodes.n1.service: running, nodes.n1.service_down_for: 0 s}
  expect: {rule: active-node-silent, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): n1 stopped reporting"

- name: fenced-node-runs-the-service
  description: n1 has fenced n2, so the running service of n2 does not count.
  extends: service-is-down-behind-the-followed-resource
  changes: {nodes.n1.fencing: {n2: clean}}
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: quorate-node-whose-service-is-down-claims-the-ip-back
  description: A running service outranks quorum.
  extends: service-is-down-behind-the-followed-resource
  changes: {nodes.n1.quorum: majority, nodes.n1.quorate: false, nodes.n1.service: running,
            nodes.n1.service_down_for: 0 s, nodes.n2.quorum: majority, nodes.n2.service: failed}
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"
