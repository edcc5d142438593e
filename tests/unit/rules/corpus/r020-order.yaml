- name: the-target-of-an-order-claims
  says: Pacemaker starts the service on the order's target. Its claim wins, although n1 answers.
  nodes:
    n1: {resources: {eip: started for 60 s}}
    n2: {resources: {eip: starting for 500 ms}}
  addresses: {eip: {holder: n1, order: {target: n2}}}
  expect:
    rule: R020
    kind: grant
    to: n2
    sentence: "n2 gets 203.0.113.10 (eip) under term 8: an operator requested it (request ops-1)"

- name: order-waits-for-pacemaker
  says: Until its target claims, an order moves nothing.
  like: the-target-of-an-order-claims
  but: {nodes.n2.resources.eip: stopped for 60 s}
  narrowly_not: R020
  expect:
    rule: R999
    kind: keep
    calm: true
    sentence: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: a-claim-from-before-the-order
  says: The start that n2 reported then may be over.
  like: the-target-of-an-order-claims
  but: {nodes.n2.heard: 1 s ago}
  narrowly_not: R020
  expect:
    rule: R999
    kind: keep
    calm: true
    sentence: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: order-is-carried-out
  says: The target has the address and runs the service.
  like: order-waits-for-pacemaker
  but: {addresses.eip.order.target: n1}
  expect:
    rule: R020
    kind: update
    sentence: "failover request ops-1 ended: served by n1 after 1.0 s"

- name: the-target-of-an-order-still-starts
  says: The target has the address, but does not serve yet.
  like: order-is-carried-out
  but: {nodes.n1.resources.eip: starting for 1 s}
  narrowly_not: R020
  expect:
    rule: R999
    kind: keep
    calm: true
    sentence: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: order-to-a-node-in-standby
  says: An order does not wait for such a node. Later, nobody may want the move any more.
  like: order-waits-for-pacemaker
  but: {nodes.n2.pacemaker: standby}
  expect:
    rule: R020
    kind: update
    sentence: "failover request ops-1 ended: n2 is in standby mode"

- name: forced-order-to-a-node-in-standby
  says: With force, the target's agent ends the standby.
  like: order-to-a-node-in-standby
  but: {addresses.eip.order.force: true}
  narrowly_not: R020
  expect:
    rule: R999
    kind: keep
    calm: true
    sentence: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: order-to-a-nofailover-node
  says: A node tagged nofailover gets nothing without force, not even by order.
  like: order-waits-for-pacemaker
  but: {nodes.n2.nofailover: true}
  expect:
    rule: R020
    kind: update
    sentence: "failover request ops-1 ended: n2 is tagged nofailover"

- name: order-to-a-silent-node
  says: The target has stopped reporting. Force does not help.
  like: order-waits-for-pacemaker
  but: {nodes.n2.heard: 30 s ago, addresses.eip.order.force: true}
  expect:
    rule: R020
    kind: update
    sentence: "failover request ops-1 ended: n2 stopped reporting 30 s ago"

- name: order-that-is-not-read
  says: The target reports, but cannot read the state.
  like: order-waits-for-pacemaker
  but: {addresses.eip.order.issued: 20 s ago}
  expect:
    rule: R020
    kind: update
    sentence: "failover request ops-1 ended: n2 has not read the request; `eip-agent doctor` on that node shows the cause"

- name: order-expires
  says: Pacemaker has been busy for ten minutes.
  like: order-waits-for-pacemaker
  but: {addresses.eip.order.issued: 10 min ago, addresses.eip.order.until: 0 ms ago}
  expect:
    rule: R020
    kind: update
    sentence: "failover request ops-1 ended: n2 is still not serving after 600 s"

- name: order-to-an-instance-that-is-gone
  says: The order names an instance that is not registered.
  like: order-waits-for-pacemaker
  but: {addresses.eip.order.target: i-0000000000000dead}
  expect:
    rule: R020
    kind: update
    sentence: "failover request ops-1 ended: i-0000000000000dead is no longer registered"
