- name: address-was-moved-manually
  description: >-
    The holder's instance metadata does not list the address, and no other node claims it.
  nodes:
    n1: {resources: {eip: started for 60 s}, public_ips: [198.51.100.7]}
    n2: {}
  addresses: {eip: {holder: n1, granted: 90 s ago}}
  expect:
    rule: R080
    kind: grant
    to: n1
    message: "n1 gets 203.0.113.10 (eip) under term 8: it had been moved away from n1"

- name: the-address-is-there
  description: The metadata service shows the address, among others.
  like: address-was-moved-manually
  but: {nodes.n1.public_ips: [198.51.100.7, 203.0.113.10]}
  narrowly_not: R080
  expect:
    rule: R999
    kind: keep
    routine: true
    message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: the-metadata-service-is-unreachable
  description: Missing data does not prove anything.
  like: address-was-moved-manually
  but: {nodes.n1.public_ips: unknown}
  narrowly_not: R080
  expect:
    rule: R999
    kind: keep
    routine: true
    message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: the-metadata-service-lags
  description: >-
    The move was confirmed 15 s before the report, and instance metadata can lag by that much.
  like: address-was-moved-manually
  but: {addresses.eip.granted: 15 s ago}
  narrowly_not: R080
  expect:
    rule: R999
    kind: keep
    routine: true
    message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: the-lag-is-over
  description: One millisecond later, lag no longer explains the missing address.
  like: the-metadata-service-lags
  but: {addresses.eip.granted: 15.001 s ago}
  expect:
    rule: R080
    kind: grant
    to: n1
    message: "n1 gets 203.0.113.10 (eip) under term 8: it had been moved away from n1"

- name: drift-beside-a-claimant-that-gave-up
  description: n2 lost contact with the holder, but does not run the service.
  nodes:
    n1: {resources: {eip: started for 60 s}, public_ips: []}
    n2: {next_within: 500 ms, awaiting: [eip], lost: {n1: 3 s}, challenging_for: 3 s}
  addresses: {eip: {holder: n1, granted: 90 s ago}}
  expect:
    rule: R080
    kind: grant
    to: n1
    message: "n1 gets 203.0.113.10 (eip) under term 8: it had been moved away from n1"

- name: drift-during-a-challenge
  description: >-
    Another node claims the address and will be refused, because the holder responds. That claim
    must not delay the address's return to the holder.
  like: drift-beside-a-claimant-that-gave-up
  but: {nodes.n2.resources: {eip: starting for 500 ms}}
  expect:
    rule: R080
    kind: grant
    to: n1
    message: "n1 gets 203.0.113.10 (eip) under term 8: it had been moved away from n1"
