- name: split-brain
  says: The link between the nodes is cut, both run the service, and the holder answers.
  nodes:
    n1: {heard: 200 ms ago, next_within: 1 s, resources: {eip: started for 60 s}, lost: {n2: 3 s},
         in_alarm_for: 3 s}
    n2: {next_within: 500 ms, resources: {eip: starting for 500 ms}, awaiting: [eip],
         lost: {n1: 3 s}, in_alarm_for: 3 s}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R072
    kind: update
    sentence: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: split-brain-noted-before
  says: The same node was refused before. It is refused again, without another record.
  like: split-brain
  but: {addresses.eip.refused: {claimant: n2}}
  expect:
    rule: R072
    kind: keep
    sentence: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: answer-as-old-as-the-challenge
  says: The holder's last report came in the same millisecond as the challenge. It is not an answer yet.
  like: split-brain
  but: {nodes.n1.heard: 3 s ago}
  narrowly_not: R072
  expect:
    rule: R070
    kind: grant
    to: n2
    sentence: "n2 gets 203.0.113.10 (eip) under term 8: n1 stopped reporting (3.0 s)"

- name: last-word-from-just-before-the-challenge
  says: The holder has not been heard since the link went; it has some time left to answer.
  nodes:
    n1: {heard: 2.951 s ago, next_within: 1 s, resources: {eip: started for 60 s}}
    n2: {next_within: 500 ms, resources: {eip: starting for 500 ms}, awaiting: [eip],
         lost: {n1: 2.95 s}, in_alarm_for: 2.95 s}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R999
    kind: keep
    sentence: "n1 keeps 203.0.113.10 (eip) for now: n2 claims it, and n1 has 0.1 s left to report"

- name: last-word-from-just-after-the-challenge
  says: Two milliseconds later it is an answer.
  like: last-word-from-just-before-the-challenge
  but: {nodes.n1.heard: 2.849 s ago}
  narrowly_not: R999
  expect:
    rule: R072
    kind: update
    sentence: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: one-sided-sight
  says: >-
    Only n2 lost sight; n1 still sees n2 and is at its calm cadence. Its heartbeat came after the
    challenge, so that it answers.
  nodes:
    n1: {heard: 2 s ago, resources: {eip: started for 60 s}}
    n2: {next_within: 500 ms, resources: {eip: starting for 500 ms}, awaiting: [eip],
         lost: {n1: 3 s}, in_alarm_for: 3 s}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R072
    kind: update
    sentence: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: claim-from-before-the-grant
  says: >-
    n1 awaited the address and n2 got it a moment later; the older claim is no challenge of this
    grant.
  nodes:
    n1: {heard: 900 ms ago, next_within: 500 ms, resources: {eip: started for 60 s},
         awaiting: [eip], in_alarm_for: 5 s}
    n2: {heard: 10 ms ago, next_within: 500 ms, resources: {eip: started for 500 ms}}
  addresses: {eip: {holder: n2, term: 8, granted: 899 ms ago}}
  expect:
    rule: R999
    kind: keep
    calm: true
    sentence: "n2 keeps 203.0.113.10 (eip): no other node claims it"

- name: claim-from-after-the-grant
  says: The same claim, received one millisecond after the grant, is a challenge.
  like: claim-from-before-the-grant
  but: {nodes.n1.heard: 898 ms ago}
  expect:
    rule: R072
    kind: update
    sentence: "n2 keeps 203.0.113.10 (eip): it is still reporting, so n1's claim is a split-brain and is refused; Pacemaker will stop the resource on n1"

- name: clock-went-back-a-little
  says: >-
    The arbiter's clock was set back by two seconds, so that reports seem to come from the future;
    nobody is called silent for that.
  like: split-brain
  but: {nodes.n1.heard: in 2 s}
  expect:
    rule: R072
    kind: update
    sentence: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: the-holder-s-agent-restarts
  says: >-
    The holder's agent restarts during the split-brain: a new incarnation, its sequence from zero,
    and the same word.
  like: split-brain
  but: {nodes.n1.incarnation: 2}
  expect:
    rule: R072
    kind: update
    sentence: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"
