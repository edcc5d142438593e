- name: claimant-already-has-the-ip
  description: During a partition and an outage of the arbiter, an operator moved the IP to n2.
  extends: drift-during-a-challenge
  changes: {nodes.n2.public_ips: [203.0.113.10], ec2_shows: n2}
  expect: {rule: already-moved, kind: grant, to: n2}
  message: "n2 gets 203.0.113.10 (eip): EC2 shows it there, and not on n1; its instance metadata already shows the IP"

- name: both-nodes-show-the-ip
  description: EC2 shows the IP on n1, so the claimant's metadata is wrong.
  extends: claimant-already-has-the-ip
  changes: {nodes.n1.public_ips: [203.0.113.10], ec2_shows: n1}
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: holder-cannot-read-its-metadata
  description: The claimant's metadata is enough to cause a lookup, and EC2 decides.
  extends: claimant-already-has-the-ip
  changes: {nodes.n1.public_ips: unknown}
  expect: {rule: already-moved, kind: grant, to: n2}
  message: "n2 gets 203.0.113.10 (eip): EC2 shows it there, and not on n1; its instance metadata already shows the IP"

- name: metadata-of-both-nodes-lags
  description: The IP has just moved from n2 to n1, and the metadata of both nodes is out of date.
  extends: claimant-already-has-the-ip
  changes: {addresses.eip.granted: 15 s ago}
  near_miss: true
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: joining-instance-shows-the-ip
  description: No member has confirmed n2, so n2 may not keep the IP.
  extends: claimant-already-has-the-ip
  changes: {confirmed: [n1], joining: [n2]}
  expect: {rule: drift, kind: grant, to: n1, call: move}
  message: "n1 gets 203.0.113.10 (eip): it had been moved away from n1"

- name: ip-was-on-the-claimant-before-an-unfinished-move
  description: >-
    The move from n2 to n1 has failed, but might have taken effect. The stored location is older
    than that call, so it does not count.
  extends: split-brain
  changes: {addresses.eip.phase: moving, addresses.eip.found_on: n2}
  expect: {rule: move-delayed, kind: update, call: move}
  message: "the move of 203.0.113.10 (eip) to n1 has not finished"

- name: lookup-finds-the-ip-on-the-claimant-during-a-move
  description: >-
    A later lookup shows that the IP has stayed on n2, which runs the service. The arbiter still
    calls EC2, because a lookup can be outdated.
  extends: ip-was-on-the-claimant-before-an-unfinished-move
  changes: {addresses.eip.looked_up: 1 s ago}
  near_miss: true
  expect: {rule: already-moved, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): EC2 shows it there, and not on n1"
