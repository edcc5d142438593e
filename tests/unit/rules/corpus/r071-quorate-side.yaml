- name: quorate-side-of-three-nodes
  says: The holder is cut off from two nodes, answers through the region, and has no quorum.
  nodes:
    n1: {members: [n1], quorate: false, next_within: 1 s, resources: {eip: started for 60 s},
         lost: {n2: 3 s, n3: 3 s}, in_alarm_for: 3 s}
    n2: {members: [n2, n3], next_within: 500 ms, resources: {eip: starting for 500 ms},
         awaiting: [eip], lost: {n1: 3 s}, in_alarm_for: 3 s}
    n3: {members: [n2, n3], lost: {n1: 3 s}, in_alarm_for: 3 s}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R071
    kind: grant
    to: n2
    sentence: "n2 gets 203.0.113.10 (eip) under term 8: only its partition has quorum, and n1 is in another partition"

- name: holder-on-the-quorate-side
  says: The holder's side has the quorum too, as when one node sees both sides.
  like: quorate-side-of-three-nodes
  but: {nodes.n1.quorate: true}
  narrowly_not: R071
  expect:
    rule: R072
    kind: update
    sentence: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: quorum-of-two-nodes-proves-nothing
  says: In two_node mode both halves count as quorate, or one may say so first.
  like: quorate-side-of-three-nodes
  but: {nodes.n2.quorum: two_node}
  narrowly_not: R071
  expect:
    rule: R072
    kind: update
    sentence: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: holder-whose-pacemaker-has-just-started
  says: Pacemaker crashed on the holder, and joins again. It has no quorum to speak of yet; Corosync had it all the time.
  like: quorate-side-of-three-nodes
  but: {nodes.n1.pacemaker: pending}
  narrowly_not: R071
  expect:
    rule: R072
    kind: update
    sentence: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: active-node-has-rejoined-the-quorate-side
  says: The partition has ended and n2 lists n1 as a member again. The last report of n1, without quorum, is outdated.
  like: quorate-side-of-three-nodes
  but: {nodes.n2.members: [n1, n2, n3]}
  narrowly_not: R071
  expect:
    rule: R072
    kind: update
    sentence: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: quorum-device-decides-between-two-nodes
  says: Two nodes with a quorum device, which sided with n2.
  nodes:
    n1: {members: [n1], quorum: device, quorate: false, next_within: 1 s,
         resources: {eip: started for 60 s}, lost: {n2: 3 s}, in_alarm_for: 3 s}
    n2: {quorum: device, next_within: 500 ms, resources: {eip: starting for 500 ms},
         awaiting: [eip], lost: {n1: 3 s}, in_alarm_for: 3 s}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R071
    kind: grant
    to: n2
    sentence: "n2 gets 203.0.113.10 (eip) under term 8: only its partition has quorum, and n1 is in another partition"
