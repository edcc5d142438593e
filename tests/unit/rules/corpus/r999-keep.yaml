- name: calm-cluster
  says: n1 holds the address and runs the service, n2 stands by.
  nodes:
    n1: {resources: {eip: started for 60 s}, public_ips: [203.0.113.10]}
    n2: {}
  addresses: {eip: {holder: n1, granted: 90 s ago}}
  expect:
    rule: R999
    kind: keep
    calm: true
    sentence: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: calm-cluster-whose-address-vanished
  says: The same, but the address is not there.
  like: calm-cluster
  but: {nodes.n1.public_ips: []}
  narrowly_not: R999
  expect:
    rule: R080
    kind: grant
    to: n1
    sentence: "n1 gets 203.0.113.10 (eip) under term 8: it had been moved away from n1"

- name: everybody-is-silent
  says: No report arrives from anyone, as when EventBridge is down; the address stays.
  nodes:
    n1: {heard: 10 min ago, resources: {eip: started for 60 s}}
    n2: {heard: 10 min ago}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R999
    kind: keep
    calm: true
    sentence: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: the-split-brain-is-over
  says: The refused node stopped. The refusal is removed from the state.
  like: calm-cluster
  but: {addresses.eip.refused: {claimant: n2}}
  expect:
    rule: R999
    kind: update
    sentence: "the split-brain is over; n1 keeps 203.0.113.10 (eip)"

- name: alarm-about-a-third-node
  says: n3 is dead; n1 and n2 are in alarm about it, and the holder is not challenged.
  nodes:
    n1: {members: [n1, n2], next_within: 1 s, resources: {eip: started for 60 s}, lost: {n3: 9 s},
         in_alarm_for: 9 s}
    n2: {members: [n1, n2], next_within: 1 s, lost: {n3: 9 s}, in_alarm_for: 9 s}
    n3: {heard: 10 s ago}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R999
    kind: keep
    calm: true
    sentence: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: dead-holders-last-word-after-the-claimant-gave-up
  says: >-
    n1 died, n2 was granted and then stopped the service; n1's last word from before its death is
    no claim, and the address does not go back to a dead node.
  nodes:
    n1: {heard: 60 s ago, resources: {eip: started for 60 s}}
    n2: {members: [n2], resources: {eip: stopped for 1 s}, lost: {n1: 50 s}, in_alarm_for: 50 s}
  addresses: {eip: {holder: n2, term: 8, granted: 40 s ago}}
  expect:
    rule: R999
    kind: keep
    calm: true
    sentence: "n2 keeps 203.0.113.10 (eip): no other node claims it"

- name: service-stopped-for-good
  says: The service was stopped or deleted a day ago, and no other node runs it. The address stays.
  nodes:
    n1: {resources: {eip: stopped for 86400 s}}
    n2: {}
  addresses: {eip: {holder: n1, granted: 90000 s ago}}
  expect:
    rule: R999
    kind: keep
    calm: true
    sentence: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: holder-that-has-not-been-able-to-tell-for-long
  says: Its Pacemaker cannot be read, so nobody knows whether the service runs. The address stays.
  like: service-stopped-for-good
  but: {nodes.n1.resources.eip: unknown for 300 s}
  expect:
    rule: R999
    kind: keep
    calm: true
    sentence: "n1 keeps 203.0.113.10 (eip): no other node claims it"
