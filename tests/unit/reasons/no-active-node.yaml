- name: first-start-of-the-cluster
  description: The cluster is new, and Pacemaker starts the service on n1.
  nodes:
    n1: {next_within: 500 ms, resources: {eip: starting for 300 ms}, pending_claims: [eip]}
    n2: {}
  addresses: {eip: {holder: none, term: 0}}
  expect: {rule: no-active-node, kind: grant, to: n1, call: move}
  message: "n1 gets 203.0.113.10 (eip): it had no active node"

- name: no-node-claims
  description: The cluster is up, but the service is stopped on every node.
  extends: first-start-of-the-cluster
  changes: {nodes.n1.resources: {eip: stopped for 300 ms}}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "no node keeps 203.0.113.10 (eip): no other node claims it"

- name: claim-that-is-just-fresh
  description: The claim has reached its maximum age of two report intervals plus 2 s.
  extends: first-start-of-the-cluster
  changes: {nodes.n1.received: 3 s ago}
  expect: {rule: no-active-node, kind: grant, to: n1, call: move}
  message: "n1 gets 203.0.113.10 (eip): it had no active node"

- name: claim-that-is-no-longer-fresh
  description: One millisecond later, the claim has expired. n1 may have given up or died.
  extends: claim-that-is-just-fresh
  changes: {nodes.n1.received: 3.001 s ago}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "no node keeps 203.0.113.10 (eip): no other node claims it"

- name: claim-that-came-just-in-time
  description: EventBridge delayed the claim for half a minute, which is the limit.
  extends: first-start-of-the-cluster
  changes: {nodes.n1.late: 30 s}
  expect: {rule: no-active-node, kind: grant, to: n1, call: move}
  message: "n1 gets 203.0.113.10 (eip): it had no active node"

- name: claim-that-came-too-late
  description: A claim that is delayed by more than 30 s does not show what the node runs now.
  extends: claim-that-came-just-in-time
  changes: {nodes.n1.late: 30.001 s}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "no node keeps 203.0.113.10 (eip): no other node claims it"

- name: an-unhealthy-claimant
  description: Pacemaker starts the service on a node whose red health it tolerates.
  extends: first-start-of-the-cluster
  changes: {nodes.n1.failing: [disk]}
  expect: {rule: no-active-node, kind: grant, to: n1, call: move}
  message: "n1 gets 203.0.113.10 (eip): it had no active node"

- name: larger-side-of-three-nodes
  description: n3 is partitioned from n1 and n2. The partition with quorum gets the address.
  nodes:
    n1: {members: [n1, n2], next_within: 500 ms, resources: {eip: starting for 100 ms},
         pending_claims: [eip], lost: {n3: 3 s}, challenging_for: 3 s}
    n2: {members: [n1, n2], lost: {n3: 3 s}, challenging_for: 3 s}
    n3: {members: [n3], quorate: false, next_within: 500 ms, resources: {eip: starting for 900 ms},
         pending_claims: [eip], lost: {n1: 3 s, n2: 3 s}, challenging_for: 3 s}
  addresses: {eip: {holder: none, term: 0}}
  expect: {rule: no-active-node, kind: grant, to: n1, call: move}
  message: "n1 gets 203.0.113.10 (eip): it had no active node"

- name: earliest-of-equal-claimants
  description: Two nodes claim. The one that began first gets the address.
  nodes:
    n1: {next_within: 500 ms, resources: {eip: starting for 900 ms}, pending_claims: [eip]}
    n2: {next_within: 500 ms, resources: {eip: starting for 100 ms}, pending_claims: [eip]}
  addresses: {eip: {holder: none, term: 0}}
  expect: {rule: no-active-node, kind: grant, to: n1, call: move}
  message: "n1 gets 203.0.113.10 (eip): it had no active node"

- name: simultaneous-claims
  description: Two nodes began to claim at the same time. The lower instance ID breaks the tie.
  extends: earliest-of-equal-claimants
  changes: {nodes.n1.instance: 9, nodes.n2.resources.eip: starting for 900 ms}
  expect: {rule: no-active-node, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): it had no active node"

- name: promotable-clone-is-promoted
  description: >-
    The resource is a promotable clone, and the agent reports the promoted role as started. The
    clone was promoted long before the address was tagged.
  nodes:
    n1: {resources: {pgsql-clone: started for 2 h}, pending_claims: [pgsql-clone], next_within: 500 ms}
    n2: {resources: {pgsql-clone: stopped for 2 h}}
  addresses: {pgsql-clone: {holder: none, term: 0}}
  expect: {rule: no-active-node, kind: grant, to: n1, call: move}
  message: "n1 gets 203.0.113.10 (pgsql-clone): it had no active node"

- name: second-address-of-a-cluster
  description: >-
    n1 holds the first address. The second address has no holder, and its resource starts on n2.
  address: vip
  nodes:
    n1: {resources: {eip: started for 60 s, vip: stopped for 60 s}}
    n2: {resources: {eip: stopped for 60 s, vip: starting for 200 ms}, pending_claims: [vip],
         next_within: 500 ms}
  addresses: {eip: {holder: n1}, vip: {holder: none, term: 3}}
  expect: {rule: no-active-node, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.11 (vip): it had no active node"

- name: claim-for-another-address
  description: >-
    In the same cluster, a claim for the second resource does not affect the first address.
  extends: second-address-of-a-cluster
  changes: {address: eip}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: claimant-without-that-private-address
  description: >-
    The address is tagged for the third private IP of an interface. n1 has only two, so EC2 cannot
    associate the address with n1.
  extends: first-start-of-the-cluster
  changes: {addresses.eip.private_ip_index: 2}
  near_miss: true
  expect: {rule: waiting, kind: keep}
  message: "no node keeps 203.0.113.10 (eip): the node that claims it has no private IP at index 2"

- name: running-service-claims-an-ip-without-a-holder
  description: If the IP has no holder, a node that runs the service need not list a pending claim.
  extends: first-start-of-the-cluster
  changes: {nodes.n1.resources.eip: started for 60 s, nodes.n1.pending_claims: []}
  expect: {rule: no-active-node, kind: grant, to: n1, call: move}
  message: "n1 gets 203.0.113.10 (eip): it had no active node"

- name: only-claimant-has-its-own-elastic-ip
  description: The move replaces the Elastic IP that n1 already has, but no other node claims.
  extends: first-start-of-the-cluster
  changes: {nodes.n1.own_elastic_ip: 198.51.100.7}
  expect: {rule: no-active-node, kind: grant, to: n1, call: move}
  message: "n1 gets 203.0.113.10 (eip): it had no active node"

- name: earlier-claimant-has-its-own-elastic-ip
  description: n1 would lose its own Elastic IP, which outweighs its earlier claim.
  extends: earliest-of-equal-claimants
  changes: {nodes.n1.own_elastic_ip: 198.51.100.7}
  expect: {rule: no-active-node, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): it had no active node"

- name: second-node-claimed-first
  description: The earlier claim wins regardless of the order of the nodes.
  extends: earliest-of-equal-claimants
  changes: {nodes.n2.resources.eip: starting for 901 ms}
  expect: {rule: no-active-node, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): it had no active node"

- name: earlier-claimant-has-no-quorum
  description: Quorum outweighs an earlier claim.
  extends: earliest-of-equal-claimants
  changes: {nodes.n1.quorate: false}
  expect: {rule: no-active-node, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): it had no active node"

- name: earlier-claimant-has-fewer-members
  description: A larger partition outweighs an earlier claim.
  extends: earliest-of-equal-claimants
  changes: {nodes.n1.members: [n1]}
  expect: {rule: no-active-node, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): it had no active node"

- name: holder-that-is-not-registered
  description: >-
    The address is on an instance that the arbiter does not know, as after a first deployment.
  nodes:
    n1: {}
    n2: {next_within: 500 ms, resources: {eip: started for 60 s}, pending_claims: [eip],
         challenging_for: 3 s}
  addresses: {eip: {holder: i-0000000000000beef, term: 0}}
  expect: {rule: no-active-node, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): it had no active node"
