- name: first-start-of-the-cluster
  description: The address has never had a holder, and Pacemaker starts the service on n1.
  nodes:
    n1: {next_within: 500 ms, resources: {eip: starting for 300 ms}, awaiting: [eip]}
    n2: {}
  addresses: {eip: {holder: none, term: 0}}
  expect:
    rule: R050
    kind: grant
    to: n1
    message: "n1 gets 203.0.113.10 (eip) under term 1: it had no active node"

- name: no-node-claims
  description: The cluster is up, but the service is stopped on every node.
  like: first-start-of-the-cluster
  but: {nodes.n1.resources: {eip: stopped for 300 ms}}
  narrowly_not: R050
  expect:
    rule: R999
    kind: keep
    routine: true
    message: "no node keeps 203.0.113.10 (eip): no other node claims it"

- name: claim-that-is-just-fresh
  description: "The claim is as old as it may be: twice 500 ms, plus two seconds."
  like: first-start-of-the-cluster
  but: {nodes.n1.received: 3 s ago}
  expect:
    rule: R050
    kind: grant
    to: n1
    message: "n1 gets 203.0.113.10 (eip) under term 1: it had no active node"

- name: claim-that-is-no-longer-fresh
  description: One millisecond later it is not a claim any more. Its node may have given up or died.
  like: claim-that-is-just-fresh
  but: {nodes.n1.received: 3.001 s ago}
  narrowly_not: R050
  expect:
    rule: R999
    kind: keep
    routine: true
    message: "no node keeps 203.0.113.10 (eip): no other node claims it"

- name: claim-that-came-just-in-time
  description: EventBridge delayed the claim for half a minute, which is the limit.
  like: first-start-of-the-cluster
  but: {nodes.n1.late: 30 s}
  expect:
    rule: R050
    kind: grant
    to: n1
    message: "n1 gets 203.0.113.10 (eip) under term 1: it had no active node"

- name: claim-that-came-too-late
  description: One millisecond more, and it does not show what runs there now.
  like: claim-that-came-just-in-time
  but: {nodes.n1.late: 30.001 s}
  narrowly_not: R050
  expect:
    rule: R999
    kind: keep
    routine: true
    message: "no node keeps 203.0.113.10 (eip): no other node claims it"

- name: only-a-nofailover-node-claims
  description: The only claimant is tagged nofailover.
  like: first-start-of-the-cluster
  but: {nodes.n1.nofailover: true}
  narrowly_not: R050
  expect:
    rule: R999
    kind: keep
    message: "no node keeps 203.0.113.10 (eip): the node that claims it is tagged nofailover"

- name: an-unhealthy-claimant
  description: Pacemaker starts the service on a node whose own health check fails.
  like: first-start-of-the-cluster
  but: {nodes.n1.failing: [disk]}
  narrowly_not: R050
  expect:
    rule: R999
    kind: keep
    routine: true
    message: "no node keeps 203.0.113.10 (eip): no other node claims it"

- name: larger-side-of-three-nodes
  description: n3 is alone, n1 and n2 see each other; the larger side with quorum gets the address.
  nodes:
    n1: {members: [n1, n2], next_within: 500 ms, resources: {eip: starting for 100 ms},
         awaiting: [eip], lost: {n3: 3 s}, challenging_for: 3 s}
    n2: {members: [n1, n2], lost: {n3: 3 s}, challenging_for: 3 s}
    n3: {members: [n3], quorate: false, next_within: 500 ms, resources: {eip: starting for 900 ms},
         awaiting: [eip], lost: {n1: 3 s, n2: 3 s}, challenging_for: 3 s}
  addresses: {eip: {holder: none, term: 0}}
  expect:
    rule: R050
    kind: grant
    to: n1
    message: "n1 gets 203.0.113.10 (eip) under term 1: it had no active node"

- name: priority-among-equal-claimants
  description: Two nodes claim, and one has a higher priority by its tag.
  nodes:
    n1: {next_within: 500 ms, resources: {eip: starting for 900 ms}, awaiting: [eip]}
    n2: {next_within: 500 ms, resources: {eip: starting for 100 ms}, awaiting: [eip], priority: 5}
  addresses: {eip: {holder: none, term: 0}}
  expect:
    rule: R050
    kind: grant
    to: n2
    message: "n2 gets 203.0.113.10 (eip) under term 1: it had no active node"

- name: earliest-of-equal-claimants
  description: Two nodes claim. The one that began first gets the address.
  like: priority-among-equal-claimants
  but: {nodes.n2.priority: 0}
  expect:
    rule: R050
    kind: grant
    to: n1
    message: "n1 gets 203.0.113.10 (eip) under term 1: it had no active node"

- name: promotable-clone-is-promoted
  description: >-
    The watched resource is a promotable clone, whose promoted role arrives as started and has run
    for long before the address was tagged for it.
  nodes:
    n1: {resources: {pgsql-clone: started for 2 h}, awaiting: [pgsql-clone], next_within: 500 ms}
    n2: {resources: {pgsql-clone: stopped for 2 h}}
  addresses: {pgsql-clone: {holder: none, term: 0}}
  expect:
    rule: R050
    kind: grant
    to: n1
    message: "n1 gets 203.0.113.10 (pgsql-clone) under term 1: it had no active node"

- name: second-address-of-a-cluster
  description: >-
    The cluster's other address is held; this one is not, and its own resource starts on n2.
  address: vip
  nodes:
    n1: {resources: {eip: started for 60 s, vip: stopped for 60 s}}
    n2: {resources: {eip: stopped for 60 s, vip: starting for 200 ms}, awaiting: [vip],
         next_within: 500 ms}
  addresses: {eip: {holder: n1}, vip: {holder: none, term: 3}}
  expect:
    rule: R050
    kind: grant
    to: n2
    message: "n2 gets 203.0.113.11 (vip) under term 4: it had no active node"

- name: first-address-beside-a-claim-of-the-second
  description: >-
    In the same cluster, a claim for the second resource does not affect the first address.
  like: second-address-of-a-cluster
  but: {address: eip}
  narrowly_not: R050
  expect:
    rule: R999
    kind: keep
    routine: true
    message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: claimant-without-that-private-address
  description: >-
    The address is for the second private address of an interface, and n1's has only one: EC2 could
    never associate it there.
  like: first-start-of-the-cluster
  but: {addresses.eip.private_ip_index: 2}
  narrowly_not: R050
  expect:
    rule: R999
    kind: keep
    message: "no node keeps 203.0.113.10 (eip): the node that claims it has no private address number 2"
