- name: fenced-holder-keeps-reporting
  description: >-
    n2 has fenced n1 from the cluster's network. n1 is still powered on, reaches AWS, and fails to
    fence n2.
  nodes:
    n1: {next_within: 1 s, resources: {eip: started for 60 s}, lost: {n2: 9 s},
         challenging_for: 9 s, fencing: {n2: failed}}
    n2: {next_within: 250 ms, resources: {eip: starting for 500 ms}, pending_claims: [eip],
         lost: {n1: 9 s}, challenging_for: 9 s, fencing: {n1: clean}}
  addresses: {eip: {holder: n1}}
  expect: {rule: fenced, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): Pacemaker has fenced n1"

- name: node-was-fenced-long-ago
  description: >-
    The ranking uses the nodes' current states, because Pacemaker's fencing history expires.
  extends: fenced-holder-keeps-reporting
  changes: {nodes.n2.lost.n1: 3600 s, nodes.n2.challenging_for: 3600 s}
  expect: {rule: fenced, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): Pacemaker has fenced n1"

- name: both-nodes-have-fenced-each-other
  description: Neither node has won, and the IP must not move back and forth.
  extends: fenced-holder-keeps-reporting
  changes: {nodes.n1.fencing.n2: clean}
  near_miss: true
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: claimant-has-not-fenced-the-holder-yet
  description: The holder is unclean, but not fenced.
  extends: fenced-holder-keeps-reporting
  changes: {nodes.n2.fencing.n1: pending}
  near_miss: true
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: holder-does-not-try-to-fence-the-claimant
  description: The cluster has no fencing, so the report of n2 is false.
  extends: fenced-holder-keeps-reporting
  changes: {nodes.n1.fencing: {}}
  near_miss: true
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: member-falsely-reports-a-fenced-holder
  description: The holder still reaches n2, so the report of n2 is false.
  extends: fenced-holder-keeps-reporting
  changes: {nodes.n1.fencing: {}, nodes.n1.lost: {}}
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: joining-instance-reports-a-fenced-holder
  description: Any instance can report the name of the node that the holder is fencing.
  extends: fenced-holder-keeps-reporting
  changes: {confirmed: [n1], joining: [n2]}
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: request-target-awaits-fencing
  description: An operator has requested n1, and each node is still trying to fence the other.
  nodes:
    n1: {next_within: 250 ms, resources: {eip: started for 60 s}, pending_claims: [eip],
         lost: {n2: 9 s}, challenging_for: 9 s, fencing: {n2: failed}}
    n2: {next_within: 1 s, resources: {eip: started for 8 s}, lost: {n1: 9 s},
         challenging_for: 9 s, fencing: {n1: pending}}
  addresses: {eip: {holder: n2, request: {target: n1}}}
  expect: {rule: failover-request, kind: grant, to: n1, call: move}
  message: "n1 gets 203.0.113.10 (eip): an operator requested it (request ops-1)"

- name: request-target-was-fenced
  description: A grant would make the IP move back and forth until the request times out.
  extends: request-target-awaits-fencing
  changes: {nodes.n2.fencing.n1: clean}
  near_miss: true
  expect: {rule: split-brain, kind: update}
  message: "n2 keeps 203.0.113.10 (eip): it is still reporting, although n1 runs the service too (split-brain)"
