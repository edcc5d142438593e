- name: steady-state
  description: n1 has the IP and runs the service, and n2 is a standby node.
  nodes:
    n1: {resources: {eip: started for 60 s}, public_ips: [203.0.113.10]}
    n2: {}
  addresses: {eip: {holder: n1, granted: 90 s ago}}
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: all-nodes-are-silent
  description: No reports arrive, for example because EventBridge is down. The address stays.
  nodes:
    n1: {received: 10 min ago, resources: {eip: started for 60 s}}
    n2: {received: 10 min ago}
  addresses: {eip: {holder: n1}}
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: the-split-brain-is-over
  description: The partition has ended, and n2 has stopped the service.
  extends: steady-state
  changes: {addresses.eip.claimant: n2}
  expect: {rule: split-brain-ended, kind: update}
  message: "the split-brain is over; n1 keeps 203.0.113.10 (eip)"

- name: third-node-is-suspected
  description: n3 is dead. n1 and n2 suspect n3, but no node challenges the holder.
  nodes:
    n1: {members: [n1, n2], next_within: 1 s, resources: {eip: started for 60 s}, lost: {n3: 9 s},
         challenging_for: 9 s}
    n2: {members: [n1, n2], next_within: 1 s, lost: {n3: 9 s}, challenging_for: 9 s}
    n3: {received: 10 s ago}
  addresses: {eip: {holder: n1}}
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: old-report-of-a-dead-holder-is-not-a-claim
  description: >-
    n1 died. n2 received the grant and then stopped the service. The last report of n1 is not a
    claim, so the address does not return to the dead node.
  nodes:
    n1: {received: 60 s ago, resources: {eip: started for 60 s}}
    n2: {members: [n2], resources: {eip: stopped for 1 s}, lost: {n1: 50 s}, challenging_for: 50 s}
  addresses: {eip: {holder: n2, term: 8, granted: 40 s ago}}
  expect: {rule: unchanged, kind: keep}
  message: "n2 keeps 203.0.113.10 (eip): no other node claims it"

- name: service-is-permanently-stopped
  description: >-
    The service was stopped or deleted a day ago, and no other node runs it. The address stays.
  nodes:
    n1: {resources: {eip: stopped for 86400 s}}
    n2: {}
  addresses: {eip: {holder: n1, granted: 90000 s ago}}
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: holder-status-has-long-been-unknown
  description: >-
    The holder cannot query Pacemaker, so the status of the service is unknown. The address stays.
  extends: service-is-permanently-stopped
  changes: {nodes.n1.resources.eip: unknown for 300 s}
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: end-of-the-split-brain-is-already-recorded
  description: The end of a split-brain is recorded only once.
  extends: the-split-brain-is-over
  changes: {addresses.eip.claimant: ""}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"
