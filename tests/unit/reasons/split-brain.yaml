- name: split-brain
  description: The nodes are partitioned. Both run the service, and both report to the arbiter.
  nodes:
    n1: {received: 200 ms ago, next_within: 1 s, resources: {eip: started for 60 s}, lost: {n2: 3 s},
         challenging_for: 3 s}
    n2: {next_within: 500 ms, resources: {eip: starting for 500 ms}, pending_claims: [eip],
         lost: {n1: 3 s}, challenging_for: 3 s}
  addresses: {eip: {holder: n1}}
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: split-brain-is-already-recorded
  description: The same node was refused before. It is refused again, without another record.
  extends: split-brain
  changes: {addresses.eip.claimant: n2}
  expect: {rule: split-brain, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: report-at-the-same-time-as-the-challenge
  description: >-
    The holder's last report arrived in the same millisecond as the challenge, so it does not count
    as a response.
  extends: split-brain
  changes: {nodes.n1.received: 3 s ago}
  near_miss: true
  expect: {rule: active-node-silent, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): n1 stopped reporting"

- name: report-just-before-the-challenge
  description: n2 has lost contact with n1 and starts the service. n1 still has time to report.
  nodes:
    n1: {received: 2.951 s ago, next_within: 1 s, resources: {eip: started for 60 s}}
    n2: {next_within: 500 ms, resources: {eip: starting for 500 ms}, pending_claims: [eip],
         lost: {n1: 2.95 s}, challenging_for: 2.95 s}
  addresses: {eip: {holder: n1}}
  expect: {rule: waiting, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip) for now, although n2 claims it"

- name: report-just-after-the-challenge
  description: A report that arrives after the challenge began counts as a response.
  extends: report-just-before-the-challenge
  changes: {nodes.n1.received: 2.849 s ago}
  near_miss: true
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: asymmetric-partition
  description: >-
    Only n2 has lost contact. n1 still sees n2 and reports at the steady-state interval. Its
    heartbeat arrived after the challenge, so it counts as a response.
  nodes:
    n1: {received: 2 s ago, resources: {eip: started for 60 s}}
    n2: {next_within: 500 ms, resources: {eip: starting for 500 ms}, pending_claims: [eip],
         lost: {n1: 3 s}, challenging_for: 3 s}
  addresses: {eip: {holder: n1}}
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: claim-from-before-the-grant
  description: >-
    n1 claimed the address just before n2 received it. A claim does not challenge a later grant.
  nodes:
    n1: {received: 900 ms ago, next_within: 500 ms, resources: {eip: started for 60 s},
         pending_claims: [eip], challenging_for: 5 s}
    n2: {received: 10 ms ago, next_within: 500 ms, resources: {eip: started for 500 ms}}
  addresses: {eip: {holder: n2, term: 8, granted: 899 ms ago}}
  expect: {rule: unchanged, kind: keep}
  message: "n2 keeps 203.0.113.10 (eip): no other node claims it"

- name: claim-from-after-the-grant
  description: The same claim, received one millisecond after the grant, is a challenge.
  extends: claim-from-before-the-grant
  changes: {nodes.n1.received: 898 ms ago}
  expect: {rule: waiting, kind: keep}
  message: "n2 keeps 203.0.113.10 (eip) for now, although n1 claims it"

- name: clock-went-back-a-little
  description: >-
    The arbiter's clock was set back by two seconds, so reports appear to come from the future. That
    does not make any node count as silent.
  extends: split-brain
  changes: {nodes.n1.received: in 2 s}
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: holder-agent-restarts
  description: >-
    The holder's agent restarts during the split-brain. It reports the same status with a new
    incarnation and a sequence number that starts at zero.
  extends: split-brain
  changes: {nodes.n1.incarnation: 2}
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: delayed-claim-from-before-the-grant
  description: The claim arrived after the grant, but was not sent after it.
  extends: split-brain
  changes:
    addresses.eip.granted: 5 s ago
    nodes.n2.challenging_for: 20 s
    nodes.n2.lost.n1: 20 s
    nodes.n2.late: 5 s
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: delayed-claim-from-after-the-grant
  description: A claim that was sent one millisecond after the grant is a challenge.
  extends: delayed-claim-from-before-the-grant
  changes: {nodes.n2.late: 4.999 s}
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: holder-reported-before-its-grant
  description: A report from before the holder's grant is not a response to the challenge.
  extends: split-brain
  changes: {addresses.eip.granted: 1 s ago, nodes.n1.received: 1.5 s ago}
  expect: {rule: waiting, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip) for now, although n2 claims it"

- name: holder-reported-after-its-grant
  description: A report from after the holder's grant is a response to the challenge.
  extends: holder-reported-before-its-grant
  changes: {nodes.n1.received: 500 ms ago}
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: holder-is-a-moment-behind-in-a-planned-move
  description: >-
    The nodes reach each other, and n2 sees the service only on itself. The last report of n1 was
    observed before the stop, so this is not a split-brain.
  nodes:
    n1: {view_age: 2 s, resources: {eip: started for 60 s}, active_on: [n1]}
    n2: {next_within: 250 ms, resources: {eip: starting for 500 ms}, pending_claims: [eip],
         active_on: [n2], challenging_for: 500 ms}
  addresses: {eip: {holder: n1}}
  expect: {rule: waiting, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip) for now, although n2 claims it"

- name: holder-sees-the-service-on-both-nodes
  description: Both nodes run the service in one partition.
  extends: holder-is-a-moment-behind-in-a-planned-move
  changes: {nodes.n1.active_on: [n1, n2]}
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: holder-cannot-reach-the-claimant
  description: Only the holder has noticed the partition.
  extends: holder-is-a-moment-behind-in-a-planned-move
  changes: {nodes.n1.members: [n1]}
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: claimant-has-the-name-of-the-holder
  description: Two instances with one name cannot be in the same partition.
  extends: holder-is-a-moment-behind-in-a-planned-move
  changes: {nodes.n2.name: n1}
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n1 runs the service too (split-brain)"
