- name: power-loss-of-the-holder
  says: n1 lost power; n2 lost sight of it 3 s ago, and Pacemaker starts the service there.
  nodes:
    n1: {heard: 4 s ago, resources: {eip: started for 60 s}}
    n2: {next_within: 500 ms, resources: {eip: starting for 500 ms}, awaiting: [eip],
         lost: {n1: 3.5 s}, in_alarm_for: 3 s}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R070
    kind: grant
    to: n2
    sentence: "n2 gets 203.0.113.10 (eip) under term 8: n1 stopped reporting (3.0 s)"

- name: one-millisecond-left-to-answer
  says: The challenge is one millisecond too young.
  like: power-loss-of-the-holder
  but: {nodes.n2.in_alarm_for: 2.999 s}
  narrowly_not: R070
  expect:
    rule: R999
    kind: keep
    sentence: "n1 keeps 203.0.113.10 (eip) for now: n2 claims it, and n1 has 0.0 s left to report"

- name: two-of-three-nodes-lost
  says: n2 lost sight of n3 and of the holder 20 s ago, and starts the service without a quorum.
  nodes:
    n1: {heard: 9 s ago, members: [n1, n2], resources: {eip: started for 60 s}, lost: {n3: 20 s},
         in_alarm_for: 20 s}
    n2: {members: [n2], quorate: false, next_within: 500 ms, resources: {eip: starting for 10 ms},
         awaiting: [eip], lost: {n1: 20 s, n3: 20 s}, in_alarm_for: 20 s}
    n3: {heard: 25 s ago}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R070
    kind: grant
    to: n2
    sentence: "n2 gets 203.0.113.10 (eip) under term 8: n1 stopped reporting (9.0 s)"

- name: suspicion-younger-than-the-alarm
  says: >-
    n2 has been in alarm for 20 s, about n3, and lost sight of the holder only now; an alarm about
    somebody else does not shorten the holder's time.
  like: two-of-three-nodes-lost
  but: {nodes.n2.lost.n1: 1 s}
  narrowly_not: R070
  expect:
    rule: R999
    kind: keep
    sentence: "n1 keeps 203.0.113.10 (eip) for now: n2 claims it, and n1 has 5.0 s left to report"

- name: holder-in-sight-broke-its-promise
  says: >-
    n2 claims, but still sees n1 as a member, so that n1 may be at its calm cadence: its own promise
    of 10 s and one more second have passed.
  nodes:
    n1: {heard: 11 s ago, resources: {eip: started for 60 s}}
    n2: {next_within: 500 ms, resources: {eip: starting for 12 s}, awaiting: [eip],
         in_alarm_for: 12 s}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R070
    kind: grant
    to: n2
    sentence: "n2 gets 203.0.113.10 (eip) under term 8: n1 stopped reporting (11.0 s)"

- name: holder-in-sight-may-still-keep-its-promise
  says: A millisecond earlier the holder's answer to this challenge still stands.
  like: holder-in-sight-broke-its-promise
  but: {nodes.n1.heard: 10.999 s ago}
  narrowly_not: R070
  expect:
    rule: R072
    kind: update
    sentence: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: holder-that-answered-fell-silent
  says: n1 answered the challenge 4 s ago, and its next answer is overdue.
  nodes:
    n1: {heard: 4 s ago, resources: {eip: started for 60 s}}
    n2: {next_within: 500 ms, resources: {eip: starting for 500 ms}, awaiting: [eip],
         lost: {n1: 25 s}, in_alarm_for: 25 s}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R070
    kind: grant
    to: n2
    sentence: "n2 gets 203.0.113.10 (eip) under term 8: n1 stopped reporting (4.0 s)"

- name: claim-that-eventbridge-kept-back
  says: >-
    EventBridge kept n2's claim back. When it was said, n1's time to answer was not over, and what n2
    said since is not known.
  like: holder-that-answered-fell-silent
  but: {nodes.n2.late: 1.001 s}
  narrowly_not: R070
  expect:
    rule: R072
    kind: update
    sentence: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: nobody-claims-from-a-dead-holder
  says: The holder is dead for an hour, but no node claims; only positive evidence moves an address.
  like: power-loss-of-the-holder
  but: {nodes.n2.resources: {eip: stopped for 60 s}}
  narrowly_not: R070
  expect:
    rule: R999
    kind: keep
    calm: true
    sentence: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: survivor-is-nofailover
  says: The only survivor is tagged nofailover.
  like: power-loss-of-the-holder
  but: {nodes.n2.nofailover: true}
  narrowly_not: R070
  expect:
    rule: R999
    kind: keep
    sentence: "n1 keeps 203.0.113.10 (eip): the node that claims it is tagged nofailover"

- name: grant-younger-than-the-alarm
  says: >-
    n1 was granted its claim a second ago, and has not spoken since. An alarm from before the grant
    does not shorten its time; the move may have cut its own way to AWS, which takes 20 s at most.
  like: power-loss-of-the-holder
  but: {addresses.eip.granted: 1 s ago}
  narrowly_not: R070
  expect:
    rule: R999
    kind: keep
    sentence: "n1 keeps 203.0.113.10 (eip) for now: n2 claims it, and n1 has 22.0 s left to report"

- name: new-active-node-dies-after-a-late-claim
  says: >-
    n2 got the IP by a claim that arrived 6 s late, and died before its next report. The move may
    have interrupted its connection to AWS, but the start on n1 has waited 12 s, which is the limit.
  nodes:
    n1: {next_within: 500 ms, resources: {eip: starting for 12 s}, awaiting: [eip],
         lost: {n2: 12 s}, in_alarm_for: 12 s}
    n2: {heard: 15 s ago, late: 6 s, resources: {eip: starting for 1 s}, awaiting: [eip]}
  addresses: {eip: {holder: n2, term: 8, granted: 15 s ago}}
  expect:
    rule: R070
    kind: grant
    to: n1
    sentence: "n1 gets 203.0.113.10 (eip) under term 9: n2 stopped reporting (12.0 s)"

- name: start-has-not-waited-12-seconds-for-the-new-active-node
  says: The start on n1 has waited one millisecond less, so the grace period of n2 still applies.
  like: new-active-node-dies-after-a-late-claim
  but: {nodes.n1.resources.eip: starting for 11.999 s}
  narrowly_not: R070
  expect:
    rule: R999
    kind: keep
    sentence: "n2 keeps 203.0.113.10 (eip) for now: n1 claims it, and n2 has 8.0 s left to report"

- name: grace-period-of-the-new-active-node-has-ended
  says: >-
    The start on n1 has waited less than 12 s, but the move was 23 s ago. n2 has had 20 s to
    reconnect and 3 s to report.
  like: new-active-node-dies-after-a-late-claim
  but: {nodes.n1.resources.eip: starting for 6 s, nodes.n2.heard: 23 s ago,
        addresses.eip.granted: 23 s ago}
  expect:
    rule: R070
    kind: grant
    to: n1
    sentence: "n1 gets 203.0.113.10 (eip) under term 9: n2 stopped reporting (3.0 s)"

- name: holder-that-is-not-registered
  says: The address is on an instance that the arbiter does not know, as after a first deployment.
  nodes:
    n1: {}
    n2: {next_within: 500 ms, resources: {eip: started for 60 s}, awaiting: [eip],
         in_alarm_for: 3 s}
  addresses: {eip: {holder: i-0000000000000beef, term: 0}}
  expect:
    rule: R070
    kind: grant
    to: n2
    sentence: "n2 gets 203.0.113.10 (eip) under term 1: i-0000000000000beef stopped reporting (3.0 s)"

- name: former-holders-heartbeat-comes-late
  says: >-
    n1 died and n2 was granted; then EventBridge delivers n1's last heartbeat, in which it believed
    that it holds the address. A claim is one only from a node that awaits the address.
  like: former-holder-claims-again
  but: {nodes.n1.awaiting: []}
  narrowly_not: R070
  expect:
    rule: R999
    kind: keep
    calm: true
    sentence: "n2 keeps 203.0.113.10 (eip): no other node claims it"

- name: former-holder-claims-again
  says: n2 was granted, and died; n1 runs again, knows that it does not hold the address and awaits it.
  nodes:
    n1: {next_within: 10 s, resources: {eip: started for 60 s}, awaiting: [eip], in_alarm_for: 12 s}
    n2: {heard: 12 s ago, resources: {eip: started for 20 s}}
  addresses: {eip: {holder: n2, term: 8, granted: 40 s ago}}
  expect:
    rule: R070
    kind: grant
    to: n1
    sentence: "n1 gets 203.0.113.10 (eip) under term 9: n2 stopped reporting (12.0 s)"

- name: cut-off-minority-waits-twice-as-long
  says: >-
    A claimant without quorum, where quorum is real: the side that has it may only have lost some
    reports, so its holder gets twice the time.
  like: two-of-three-nodes-lost
  but: {nodes.n1.heard: 5 s ago}
  narrowly_not: R070
  expect:
    rule: R072
    kind: update
    sentence: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: isolated-node-that-the-holder-never-saw-come
  says: >-
    n2 left cleanly a while ago and now boots behind a partition. It lost sight of the holder, but the
    holder does not know that there is anybody to answer: it has until after its next calm report.
  like: power-loss-of-the-holder
  but: {nodes.n1.members: [n1]}
  narrowly_not: R070
  expect:
    rule: R999
    kind: keep
    sentence: "n1 keeps 203.0.113.10 (eip) for now: n2 claims it, and n1 has 8.0 s left to report"

- name: holder-that-cannot-read-its-pacemaker
  says: >-
    The holder reports each second, but has not been able to read its Pacemaker for 3 s. It gives
    nothing up, and it answers nothing.
  like: power-loss-of-the-holder
  but:
    nodes.n1.heard: 200 ms ago
    nodes.n1.pacemaker: unknown
    nodes.n1.resources.eip: unknown for 2.8 s
  expect:
    rule: R070
    kind: grant
    to: n2
    sentence: "n2 gets 203.0.113.10 (eip) under term 8: n1 stopped reporting (3.0 s)"

- name: holder-that-could-not-read-its-pacemaker-once
  says: The agent could not read Pacemaker once. That means neither yes nor no.
  like: holder-that-cannot-read-its-pacemaker
  but: {nodes.n1.resources.eip: unknown for 300 ms}
  narrowly_not: R070
  expect:
    rule: R999
    kind: keep
    sentence: "n1 keeps 203.0.113.10 (eip) for now: n2 claims it, and n1 has 2.5 s left to report"

- name: holder-whose-agent-does-not-know-the-resource
  says: The holder's agent was restarted with other resources. It reports, and never answers.
  like: power-loss-of-the-holder
  but:
    nodes.n1.heard: 200 ms ago
    nodes.n1.resources: {vip: started for 60 s}
  expect:
    rule: R070
    kind: grant
    to: n2
    sentence: "n2 gets 203.0.113.10 (eip) under term 8: n1 stopped reporting (3.0 s)"

- name: claimant-that-cannot-read-its-pacemaker
  says: Pacemaker runs the resource agent's start on n2, so it claims whatever crm_mon says.
  like: power-loss-of-the-holder
  but: {nodes.n2.pacemaker: unknown}
  expect:
    rule: R070
    kind: grant
    to: n2
    sentence: "n2 gets 203.0.113.10 (eip) under term 8: n1 stopped reporting (3.0 s)"
