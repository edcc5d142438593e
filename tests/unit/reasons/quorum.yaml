- name: quorate-side-of-three-nodes
  description: >-
    n1 is partitioned from the other two nodes. It still reports to the arbiter, but has no quorum.
  nodes:
    n1: {members: [n1], quorate: false, next_within: 1 s, resources: {eip: started for 60 s},
         lost: {n2: 3 s, n3: 3 s}, challenging_for: 3 s}
    n2: {members: [n2, n3], next_within: 500 ms, resources: {eip: starting for 500 ms},
         pending_claims: [eip], lost: {n1: 3 s}, challenging_for: 3 s}
    n3: {members: [n2, n3], lost: {n1: 3 s}, challenging_for: 3 s}
  addresses: {eip: {holder: n1}}
  expect: {rule: quorum, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): only its partition has quorum, and n1 is in another partition"

- name: holder-on-the-quorate-side
  description: The holder also has quorum, for example because a third node can reach both nodes.
  extends: quorate-side-of-three-nodes
  changes: {nodes.n1.quorate: true}
  near_miss: true
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: quorum-of-two-nodes-proves-nothing
  description: >-
    In two_node mode, both partitions have quorum, although one may report it before the other.
  extends: quorate-side-of-three-nodes
  changes: {nodes.n1.quorum: two_node, nodes.n2.quorum: two_node}
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: holder-whose-pacemaker-has-just-started
  description: >-
    Pacemaker crashed on the holder and is rejoining. It does not report quorum yet, although
    Corosync never lost quorum.
  extends: quorate-side-of-three-nodes
  changes: {nodes.n1.pacemaker: pending}
  near_miss: true
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: active-node-has-rejoined-the-quorate-side
  description: >-
    The partition has ended and n2 lists n1 as a member again. The last report of n1, without
    quorum, is outdated.
  extends: quorate-side-of-three-nodes
  changes: {nodes.n2.members: [n1, n2, n3]}
  near_miss: true
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: quorum-device-decides-between-two-nodes
  description: Two nodes are partitioned, and the quorum device has voted for n2.
  nodes:
    n1: {members: [n1], quorum: device, quorate: false, next_within: 1 s,
         resources: {eip: started for 60 s}, lost: {n2: 3 s}, challenging_for: 3 s}
    n2: {quorum: device, next_within: 500 ms, resources: {eip: starting for 500 ms},
         pending_claims: [eip], lost: {n1: 3 s}, challenging_for: 3 s}
  addresses: {eip: {holder: n1}}
  expect: {rule: quorum, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): only its partition has quorum, and n1 is in another partition"

- name: neither-partition-has-quorum
  description: A claimant without quorum does not take the IP from a holder that reports.
  extends: quorate-side-of-three-nodes
  changes: {nodes.n2.quorate: false}
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: holder-without-quorum-serves-while-the-claimant-starts
  description: With no-quorum-policy=ignore, an early move would interrupt clients for the whole start.
  extends: quorate-side-of-three-nodes
  changes: {nodes.n1.service: running}
  near_miss: true
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.10 (eip): it is still reporting, although n2 runs the service too (split-brain)"

- name: both-partitions-run-the-whole-service
  description: The partition with quorum wins once it can serve.
  extends: quorate-side-of-three-nodes
  changes: {nodes.n1.service: running, nodes.n2.service: running}
  expect: {rule: quorum, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): only its partition has quorum, and n1 is in another partition"
