- name: request-target-claims
  description: >-
    Pacemaker starts the service on the target of a failover request. The target's claim wins,
    although n1 still reports.
  nodes:
    n1: {resources: {eip: started for 60 s}}
    n2: {resources: {eip: starting for 500 ms}}
  addresses: {eip: {holder: n1, request: {target: n2}}}
  expect:
    rule: R020
    kind: grant
    to: n2
    message: "n2 gets 203.0.113.10 (eip) under term 8: an operator requested it (request ops-1)"

- name: request-waits-for-pacemaker
  description: A failover request does not move the address until the target claims it.
  like: request-target-claims
  but: {nodes.n2.resources.eip: stopped for 60 s}
  narrowly_not: R020
  expect:
    rule: R999
    kind: keep
    routine: true
    message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: claim-from-before-the-request
  description: n2 reported its start before the request was made, so that start may have ended.
  like: request-target-claims
  but: {nodes.n2.received: 1 s ago}
  narrowly_not: R020
  expect:
    rule: R999
    kind: keep
    routine: true
    message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: request-is-completed
  description: The target has the address and runs the service.
  like: request-waits-for-pacemaker
  but: {addresses.eip.request.target: n1}
  expect:
    rule: R020
    kind: update
    message: "failover request ops-1 ended: served by n1 after 1.0 s"

- name: request-target-is-still-starting
  description: The target has the address, but does not serve yet.
  like: request-is-completed
  but: {nodes.n1.resources.eip: starting for 1 s}
  narrowly_not: R020
  expect:
    rule: R999
    kind: keep
    routine: true
    message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: request-target-is-in-standby-mode
  description: >-
    The request ends instead of waiting for the node, because a later move could surprise the
    operator.
  like: request-waits-for-pacemaker
  but: {nodes.n2.pacemaker: standby}
  expect:
    rule: R020
    kind: update
    message: "failover request ops-1 ended: n2 is in standby mode"

- name: forced-request-target-is-in-standby-mode
  description: With force, the target's agent takes the node out of standby mode.
  like: request-target-is-in-standby-mode
  but: {addresses.eip.request.force: true}
  narrowly_not: R020
  expect:
    rule: R999
    kind: keep
    routine: true
    message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: request-target-is-nofailover
  description: A request for a node that is tagged nofailover requires force.
  like: request-waits-for-pacemaker
  but: {nodes.n2.nofailover: true}
  expect:
    rule: R020
    kind: update
    message: "failover request ops-1 ended: n2 is tagged nofailover"

- name: request-target-is-silent
  description: The target has stopped reporting. Force does not help.
  like: request-waits-for-pacemaker
  but: {nodes.n2.received: 30 s ago, addresses.eip.request.force: true}
  expect:
    rule: R020
    kind: update
    message: "failover request ops-1 ended: n2 stopped reporting 30 s ago"

- name: request-is-not-read
  description: The target reports, but cannot read the state.
  like: request-waits-for-pacemaker
  but: {addresses.eip.request.issued: 20 s ago}
  expect:
    rule: R020
    kind: update
    message: "failover request ops-1 ended: n2 has not read the request; `eip-agent doctor` on that node shows the cause"

- name: request-expires
  description: Pacemaker has been busy for ten minutes.
  like: request-waits-for-pacemaker
  but: {addresses.eip.request.issued: 10 min ago, addresses.eip.request.until: 0 ms ago}
  expect:
    rule: R020
    kind: update
    message: "failover request ops-1 ended: n2 is still not serving after 600 s"

- name: request-target-is-not-registered
  description: The request names an instance that is not registered.
  like: request-waits-for-pacemaker
  but: {addresses.eip.request.target: i-0000000000000dead}
  expect:
    rule: R020
    kind: update
    message: "failover request ops-1 ended: i-0000000000000dead is no longer registered"
