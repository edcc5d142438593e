- name: address-was-moved-manually
  description: >-
    The holder's instance metadata does not list the address, and no other node claims it.
  nodes:
    n1: {resources: {eip: started for 60 s}, public_ips: [198.51.100.7]}
    n2: {}
  addresses: {eip: {holder: n1, granted: 90 s ago}}
  expect: {rule: R080, kind: grant, to: n1}
  message: "n1 gets 203.0.113.10 (eip): it had been moved away from n1"

- name: address-is-on-the-holder
  description: The metadata service shows the address, among others.
  extends: address-was-moved-manually
  changes: {nodes.n1.public_ips: [198.51.100.7, 203.0.113.10]}
  near_miss_of: R080
  expect: {rule: R999, kind: keep, routine: true}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: the-metadata-service-is-unreachable
  description: The holder cannot read its instance metadata, which is not evidence of drift.
  extends: address-was-moved-manually
  changes: {nodes.n1.public_ips: unknown}
  near_miss_of: R080
  expect: {rule: R999, kind: keep, routine: true}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: the-metadata-service-lags
  description: >-
    The move was confirmed 15 s before the report, and instance metadata can lag by that much.
  extends: address-was-moved-manually
  changes: {addresses.eip.granted: 15 s ago}
  near_miss_of: R080
  expect: {rule: R999, kind: keep, routine: true}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: the-lag-is-over
  description: One millisecond later, lag no longer explains the missing address.
  extends: the-metadata-service-lags
  changes: {addresses.eip.granted: 15.001 s ago}
  expect: {rule: R080, kind: grant, to: n1}
  message: "n1 gets 203.0.113.10 (eip): it had been moved away from n1"

- name: drift-after-a-withdrawn-claim
  description: n2 lost contact with the holder, but does not run the service.
  nodes:
    n1: {resources: {eip: started for 60 s}, public_ips: []}
    n2: {next_within: 500 ms, pending_claims: [eip], lost: {n1: 3 s}, challenging_for: 3 s}
  addresses: {eip: {holder: n1, granted: 90 s ago}}
  expect: {rule: R080, kind: grant, to: n1}
  message: "n1 gets 203.0.113.10 (eip): it had been moved away from n1"

- name: drift-during-a-challenge
  description: >-
    Another node claims the address and will be refused, because the holder responds. That claim
    must not delay the address's return to the holder.
  extends: drift-after-a-withdrawn-claim
  changes: {nodes.n2.resources: {eip: starting for 500 ms}}
  expect: {rule: R080, kind: grant, to: n1}
  message: "n1 gets 203.0.113.10 (eip): it had been moved away from n1"

- name: another-resource-agent-moves-the-ip
  description: The arbiter does not undo a move by another resource agent, such as awseip.
  extends: address-was-moved-manually
  changes: {nodes.n1.moved_externally: [eip]}
  expect: {rule: R999, kind: keep, routine: true}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: delayed-report-was-sent-during-the-lag
  description: The report arrived 20 s after the move, but was sent while metadata could lag.
  extends: address-was-moved-manually
  changes: {addresses.eip.granted: 20 s ago, nodes.n1.late: 5 s}
  expect: {rule: R999, kind: keep, routine: true}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: delayed-report-was-sent-after-the-lag
  description: The report was sent one millisecond later, so it shows drift.
  extends: delayed-report-was-sent-during-the-lag
  changes: {nodes.n1.late: 4.999 s}
  expect: {rule: R080, kind: grant, to: n1}
  message: "n1 gets 203.0.113.10 (eip): it had been moved away from n1"

- name: drift-while-an-ineligible-node-claims
  description: The claim of an ineligible node does not delay the repair.
  extends: drift-during-a-challenge
  changes: {nodes.n2.lacks_private_ip: true}
  expect: {rule: R080, kind: grant, to: n1}
  message: "n1 gets 203.0.113.10 (eip): it had been moved away from n1"

- name: drift-before-the-holder-responds
  description: The holder may be dead, and a repair would keep the claimant waiting.
  extends: drift-during-a-challenge
  changes: {nodes.n1.received: 2.5 s ago, nodes.n2.challenging_for: 2 s}
  expect: {rule: R999, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip) for now: n2 claims it, and n1 has 1.0 s left to report"

- name: claimant-already-has-the-ip
  description: During a partition and an outage of the arbiter, an operator moved the IP to n2.
  extends: drift-during-a-challenge
  changes: {nodes.n2.public_ips: [203.0.113.10]}
  expect: {rule: R081, kind: grant, to: n2}
  message: "n2 gets 203.0.113.10 (eip): it had been moved away from n1; its instance metadata already shows the IP"

- name: both-nodes-show-the-ip
  description: The claimant's metadata alone does not take the IP from the holder.
  extends: claimant-already-has-the-ip
  changes: {nodes.n1.public_ips: [203.0.113.10]}
  near_miss_of: R081
  expect: {rule: R072, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: holder-cannot-read-its-metadata
  description: Missing data does not show that the holder has lost the IP.
  extends: claimant-already-has-the-ip
  changes: {nodes.n1.public_ips: unknown}
  near_miss_of: R081
  expect: {rule: R072, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: metadata-of-both-nodes-lags
  description: The IP has just moved from n2 to n1, and the metadata of both nodes is out of date.
  extends: claimant-already-has-the-ip
  changes: {addresses.eip.granted: 15 s ago}
  near_miss_of: R081
  expect: {rule: R072, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: joining-instance-shows-the-ip
  description: No member has confirmed n2, so its metadata is not trusted.
  extends: claimant-already-has-the-ip
  changes: {confirmed: [n1], joining: [n2]}
  expect: {rule: R080, kind: grant, to: n1}
  message: "n1 gets 203.0.113.10 (eip): it had been moved away from n1"

- name: claimant-still-has-the-ip-during-a-move
  description: EC2 has not yet moved the IP from n2 to n1. That does not undo the grant.
  extends: claimant-already-has-the-ip
  changes: {addresses.eip.phase: moving}
  near_miss_of: R081
  expect: {rule: R031, kind: resume}
  message: "the move of 203.0.113.10 (eip) to n1 did not finish and is being resumed"
