- name: steady-state-with-a-missing-address
  description: The instance metadata of n1, the active node, does not list the IP.
  extends: steady-state
  changes: {nodes.n1.public_ips: []}
  near_miss: true
  expect: {rule: lookup, kind: update, call: locate}
  message: "checking where 203.0.113.10 (eip) is"

- name: lookup-has-just-been-made
  description: The arbiter waits 2 s between lookups.
  extends: steady-state-with-a-missing-address
  changes: {addresses.eip.looked_up: 1.999 s ago}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: lookup-contradicts-the-metadata
  description: EC2 shows the IP on n1, so no move is needed.
  extends: steady-state-with-a-missing-address
  changes: {ec2_shows: n1}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"
