- name: planned-stop-of-the-holder
  description: Pacemaker stopped the service on n1 and starts it on n2; both see each other.
  nodes:
    n1: {resources: {eip: stopped for 200 ms}}
    n2: {next_within: 500 ms, resources: {eip: starting for 100 ms}, awaiting: [eip]}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R061
    kind: grant
    to: n2
    message: "n2 gets 203.0.113.10 (eip) under term 8: n1 is not running the resource"

- name: pacemaker-does-not-know-the-resource
  description: >-
    The holder's Pacemaker reports the service as neither running nor stopped. That is not a
    release.
  like: planned-stop-of-the-holder
  but: {nodes.n1.resources: {eip: unknown for 200 ms}}
  narrowly_not: R061
  expect:
    rule: R999
    kind: keep
    message: "n1 keeps 203.0.113.10 (eip) for now: n2 claims it, and n1 has 10.8 s left to report"

- name: resource-failed-on-the-holder
  description: The service failed on n1, and Pacemaker starts it on n2.
  like: planned-stop-of-the-holder
  but: {nodes.n1.resources: {eip: failed for 200 ms}}
  expect:
    rule: R061
    kind: grant
    to: n2
    message: "n2 gets 203.0.113.10 (eip) under term 8: n1 reports the resource as failed"

- name: holder-is-unhealthy
  description: The service runs on n1, but a health check fails there.
  nodes:
    n1: {resources: {eip: started for 60 s}, failing: [chronyd.service]}
    n2: {next_within: 500 ms, resources: {eip: starting for 100 ms}, awaiting: [eip]}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R061
    kind: grant
    to: n2
    message: "n2 gets 203.0.113.10 (eip) under term 8: n1 is unhealthy: its agent reports \u201cchronyd.service\u201d"

- name: pacemaker-stopped-on-the-holder
  description: The cluster software was shut down on n1.
  nodes:
    n1: {resources: {eip: started for 60 s}, pacemaker: offline}
    n2: {next_within: 500 ms, resources: {eip: starting for 100 ms}, awaiting: [eip]}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R061
    kind: grant
    to: n2
    message: "n2 gets 203.0.113.10 (eip) under term 8: n1 does not run Pacemaker"

- name: holder-rejoins-after-a-partition
  description: >-
    After a partition ends, Pacemaker on n1 is pending for a few seconds while the service keeps
    running. n1 still reports and has not released the address.
  like: pacemaker-stopped-on-the-holder
  but: {nodes.n1.pacemaker: pending}
  narrowly_not: R061
  expect:
    rule: R072
    kind: update
    message: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: release-without-a-claim
  description: >-
    n1 released the address a moment ago, and n2 has not started yet; it stays where it is.
  like: planned-stop-of-the-holder
  but: {nodes.n2.resources: {eip: stopped for 60 s}}
  narrowly_not: R061
  expect:
    rule: R999
    kind: keep
    routine: true
    message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: release-and-a-claim-that-is-no-longer-fresh
  description: n2's claim is too old. The node may have given up in the meantime.
  like: planned-stop-of-the-holder
  but: {nodes.n2.received: 3.001 s ago}
  narrowly_not: R061
  expect:
    rule: R999
    kind: keep
    routine: true
    message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: planned-stop-with-two-addresses
  description: >-
    n1 released one of the cluster's two addresses and runs the other; only the first goes.
  nodes:
    n1: {resources: {eip: stopped for 200 ms, vip: started for 60 s}}
    n2: {next_within: 500 ms, resources: {eip: starting for 100 ms, vip: stopped for 60 s},
         awaiting: [eip]}
  addresses: {eip: {holder: n1}, vip: {holder: n1, term: 3}}
  expect:
    rule: R061
    kind: grant
    to: n2
    message: "n2 gets 203.0.113.10 (eip) under term 8: n1 is not running the resource"

- name: the-other-address-stays
  description: The same cluster, its other address.
  like: planned-stop-with-two-addresses
  but: {address: vip}
  narrowly_not: R061
  expect:
    rule: R999
    kind: keep
    routine: true
    message: "n1 keeps 203.0.113.11 (vip): no other node claims it"
