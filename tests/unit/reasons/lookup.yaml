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

- name: live-holder-has-stopped-reporting
  description: >-
    n2 sees n1 run the service, but the report of n1 is overdue. n1 may reach AWS only via its IP,
    and someone may have disassociated that IP.
  nodes:
    n1: {received: 12.001 s ago, resources: {eip: started for 60 s}}
    n2: {active_on: [n1]}
  confirmed: [n1, n2]
  addresses: {eip: {holder: n1}}
  expect: {rule: lookup, kind: update, call: locate}
  message: "checking where 203.0.113.10 (eip) is"

- name: silence-of-the-holder-was-already-checked
  description: Each silence causes one lookup, however long it lasts.
  extends: live-holder-has-stopped-reporting
  changes: {nodes.n1.received: 50 s ago, addresses.eip.looked_up: 30 s ago}
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: reports-of-the-holder-are-only-late
  description: A lookup after each late report would only add load during an incident of AWS.
  extends: live-holder-has-stopped-reporting
  changes: {nodes.n1.late: 6 s}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: silent-holder-has-lost-its-ip
  description: The lookup finds the IP on no node.
  extends: live-holder-has-stopped-reporting
  changes: {ec2_shows: none}
  expect: {rule: drift, kind: grant, to: n1, call: move}
  message: "n1 gets 203.0.113.10 (eip): it had been moved away from n1"
