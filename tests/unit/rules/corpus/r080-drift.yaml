- name: somebody-moved-the-address-by-hand
  says: The holder's metadata service says that the address is not there, and no other node claims it.
  nodes:
    n1: {resources: {eip: started for 60 s}, public_ips: [198.51.100.7]}
    n2: {}
  addresses: {eip: {holder: n1, granted: 90 s ago}}
  expect:
    rule: R080
    kind: grant
    to: n1
    sentence: "n1 gets 203.0.113.10 (eip) under term 8: it had been moved away from n1"

- name: the-address-is-there
  says: The metadata service shows the address, among others.
  like: somebody-moved-the-address-by-hand
  but: {nodes.n1.public_ips: [198.51.100.7, 203.0.113.10]}
  narrowly_not: R080
  expect:
    rule: R999
    kind: keep
    calm: true
    sentence: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: the-metadata-service-does-not-answer
  says: Missing data does not prove anything.
  like: somebody-moved-the-address-by-hand
  but: {nodes.n1.public_ips: unknown}
  narrowly_not: R080
  expect:
    rule: R999
    kind: keep
    calm: true
    sentence: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: the-metadata-service-lags
  says: The move was settled 15 s before the report, and the metadata service may lag so far.
  like: somebody-moved-the-address-by-hand
  but: {addresses.eip.granted: 15 s ago}
  narrowly_not: R080
  expect:
    rule: R999
    kind: keep
    calm: true
    sentence: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: the-lag-is-over
  says: One millisecond more, and it is not lag.
  like: the-metadata-service-lags
  but: {addresses.eip.granted: 15.001 s ago}
  expect:
    rule: R080
    kind: grant
    to: n1
    sentence: "n1 gets 203.0.113.10 (eip) under term 8: it had been moved away from n1"

- name: drift-beside-a-claimant-that-gave-up
  says: n2 lost sight of the holder, but does not run the service.
  nodes:
    n1: {resources: {eip: started for 60 s}, public_ips: []}
    n2: {next_within: 500 ms, awaiting: [eip], lost: {n1: 3 s}, in_alarm_for: 3 s}
  addresses: {eip: {holder: n1, granted: 90 s ago}}
  expect:
    rule: R080
    kind: grant
    to: n1
    sentence: "n1 gets 203.0.113.10 (eip) under term 8: it had been moved away from n1"

- name: drift-during-a-challenge
  says: >-
    Another node claims and will be refused, since the holder answers. For as long as such a claim
    lasts, the address must not stay away from the holder.
  like: drift-beside-a-claimant-that-gave-up
  but: {nodes.n2.resources: {eip: starting for 500 ms}}
  expect:
    rule: R080
    kind: grant
    to: n1
    sentence: "n1 gets 203.0.113.10 (eip) under term 8: it had been moved away from n1"
