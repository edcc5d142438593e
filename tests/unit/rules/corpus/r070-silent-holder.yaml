- name: power-loss-of-the-holder
  description: >-
    n1 lost power. n2 lost contact with n1 3 s ago, and Pacemaker starts the service on n2.
  nodes:
    n1: {received: 4 s ago, resources: {eip: started for 60 s}}
    n2: {next_within: 500 ms, resources: {eip: starting for 500 ms}, awaiting: [eip],
         lost: {n1: 3.5 s}, challenging_for: 3 s}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R070
    kind: grant
    to: n2
    message: "n2 gets 203.0.113.10 (eip) under term 8: n1 stopped reporting (3.0 s)"

- name: one-millisecond-left-to-respond
  description: The challenge times out in one millisecond.
  like: power-loss-of-the-holder
  but: {nodes.n2.challenging_for: 2.999 s}
  narrowly_not: R070
  expect:
    rule: R999
    kind: keep
    message: "n1 keeps 203.0.113.10 (eip) for now: n2 claims it, and n1 has 0.0 s left to report"

- name: two-of-three-nodes-lost
  description: >-
    n2 lost contact with n3 and the holder 20 s ago, and starts the service without quorum.
  nodes:
    n1: {received: 9 s ago, members: [n1, n2], resources: {eip: started for 60 s}, lost: {n3: 20 s},
         challenging_for: 20 s}
    n2: {members: [n2], quorate: false, next_within: 500 ms, resources: {eip: starting for 10 ms},
         awaiting: [eip], lost: {n1: 20 s, n3: 20 s}, challenging_for: 20 s}
    n3: {received: 25 s ago}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R070
    kind: grant
    to: n2
    message: "n2 gets 203.0.113.10 (eip) under term 8: n1 stopped reporting (9.0 s)"

- name: holder-is-suspected-after-another-node
  description: >-
    n2 has suspected n3 for 20 s, but has only just lost contact with the holder. Suspecting another
    node does not shorten the holder's time to respond.
  like: two-of-three-nodes-lost
  but: {nodes.n2.lost.n1: 1 s}
  narrowly_not: R070
  expect:
    rule: R999
    kind: keep
    message: "n1 keeps 203.0.113.10 (eip) for now: n2 claims it, and n1 has 5.0 s left to report"

- name: member-holder-missed-its-report-deadline
  description: >-
    n2 claims but still lists n1 as a member, so n1 may be reporting at the steady-state interval.
    Its report deadline of 10 s passed one second ago.
  nodes:
    n1: {received: 11 s ago, resources: {eip: started for 60 s}}
    n2: {next_within: 500 ms, resources: {eip: starting for 12 s}, awaiting: [eip],
         challenging_for: 12 s}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R070
    kind: grant
    to: n2
    message: "n2 gets 203.0.113.10 (eip) under term 8: n1 stopped reporting (11.0 s)"

- name: member-holder-is-not-yet-overdue
  description: One millisecond earlier, the holder's response to this challenge is still valid.
  like: member-holder-missed-its-report-deadline
  but: {nodes.n1.received: 10.999 s ago}
  narrowly_not: R070
  expect:
    rule: R072
    kind: update
    message: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: holder-responded-and-then-fell-silent
  description: n1 responded to the challenge 4 s ago, and its next report is overdue.
  nodes:
    n1: {received: 4 s ago, resources: {eip: started for 60 s}}
    n2: {next_within: 500 ms, resources: {eip: starting for 500 ms}, awaiting: [eip],
         lost: {n1: 25 s}, challenging_for: 25 s}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R070
    kind: grant
    to: n2
    message: "n2 gets 203.0.113.10 (eip) under term 8: n1 stopped reporting (4.0 s)"

- name: claim-delayed-by-eventbridge
  description: >-
    EventBridge delayed the claim of n2. When the claim was sent, n1 still had time to respond, and
    no later report from n2 has arrived.
  like: holder-responded-and-then-fell-silent
  but: {nodes.n2.late: 1.001 s}
  narrowly_not: R070
  expect:
    rule: R072
    kind: update
    message: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: holder-is-dead-and-no-node-claims
  description: >-
    The holder has been dead for an hour, but no node claims the address. Silence alone never moves
    an address.
  like: power-loss-of-the-holder
  but: {nodes.n2.resources: {eip: stopped for 60 s}}
  narrowly_not: R070
  expect:
    rule: R999
    kind: keep
    routine: true
    message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: survivor-is-nofailover
  description: The only survivor is tagged nofailover.
  like: power-loss-of-the-holder
  but: {nodes.n2.nofailover: true}
  narrowly_not: R070
  expect:
    rule: R999
    kind: keep
    message: "n1 keeps 203.0.113.10 (eip): the node that claims it is tagged nofailover"

- name: grant-is-newer-than-the-challenge
  description: >-
    n1 received the grant a second ago and has not reported since. An earlier challenge does not
    shorten its time to respond, because the move can interrupt its connection to AWS for up to 20
    s.
  like: power-loss-of-the-holder
  but: {addresses.eip.granted: 1 s ago}
  narrowly_not: R070
  expect:
    rule: R999
    kind: keep
    message: "n1 keeps 203.0.113.10 (eip) for now: n2 claims it, and n1 has 22.0 s left to report"

- name: new-active-node-dies-after-a-late-claim
  description: >-
    n2 got the IP by a claim that arrived 6 s late, and died before its next report. The move may
    have interrupted its connection to AWS, but the start on n1 has waited 12 s, which is the limit.
  nodes:
    n1: {next_within: 500 ms, resources: {eip: starting for 12 s}, awaiting: [eip],
         lost: {n2: 12 s}, challenging_for: 12 s}
    n2: {received: 15 s ago, late: 6 s, resources: {eip: starting for 1 s}, awaiting: [eip]}
  addresses: {eip: {holder: n2, term: 8, granted: 15 s ago}}
  expect:
    rule: R070
    kind: grant
    to: n1
    message: "n1 gets 203.0.113.10 (eip) under term 9: n2 stopped reporting (12.0 s)"

- name: start-has-not-waited-12-seconds-for-the-new-active-node
  description: >-
    The start on n1 has waited one millisecond less, so the grace period of n2 still applies.
  like: new-active-node-dies-after-a-late-claim
  but: {nodes.n1.resources.eip: starting for 11.999 s}
  narrowly_not: R070
  expect:
    rule: R999
    kind: keep
    message: "n2 keeps 203.0.113.10 (eip) for now: n1 claims it, and n2 has 8.0 s left to report"

- name: grace-period-of-the-new-active-node-has-ended
  description: >-
    The start on n1 has waited less than 12 s, but the move was 23 s ago. n2 has had 20 s to
    reconnect and 3 s to report.
  like: new-active-node-dies-after-a-late-claim
  but: {nodes.n1.resources.eip: starting for 6 s, nodes.n2.received: 23 s ago,
        addresses.eip.granted: 23 s ago}
  expect:
    rule: R070
    kind: grant
    to: n1
    message: "n1 gets 203.0.113.10 (eip) under term 9: n2 stopped reporting (3.0 s)"

- name: holder-that-is-not-registered
  description: >-
    The address is on an instance that the arbiter does not know, as after a first deployment.
  nodes:
    n1: {}
    n2: {next_within: 500 ms, resources: {eip: started for 60 s}, awaiting: [eip],
         challenging_for: 3 s}
  addresses: {eip: {holder: i-0000000000000beef, term: 0}}
  expect:
    rule: R070
    kind: grant
    to: n2
    message: "n2 gets 203.0.113.10 (eip) under term 1: i-0000000000000beef stopped reporting (3.0 s)"

- name: former-holders-heartbeat-comes-late
  description: >-
    n1 died and n2 received the grant. EventBridge then delivers the last heartbeat of n1, sent
    while n1 was the holder. A report is a claim only if its node is waiting for the address.
  like: former-holder-claims-again
  but: {nodes.n1.awaiting: []}
  narrowly_not: R070
  expect:
    rule: R999
    kind: keep
    routine: true
    message: "n2 keeps 203.0.113.10 (eip): no other node claims it"

- name: former-holder-claims-again
  description: >-
    n2 was granted, and died; n1 runs again, knows that it does not hold the address and awaits it.
  nodes:
    n1: {next_within: 10 s, resources: {eip: started for 60 s}, awaiting: [eip], challenging_for: 12 s}
    n2: {received: 12 s ago, resources: {eip: started for 20 s}}
  addresses: {eip: {holder: n2, term: 8, granted: 40 s ago}}
  expect:
    rule: R070
    kind: grant
    to: n1
    message: "n1 gets 203.0.113.10 (eip) under term 9: n2 stopped reporting (12.0 s)"

- name: minority-partition-waits-twice-as-long
  description: >-
    The claimant is in a partition without quorum. The holder may have quorum and may only have lost
    a few reports, so it gets twice as long to respond.
  like: two-of-three-nodes-lost
  but: {nodes.n1.received: 5 s ago}
  narrowly_not: R070
  expect:
    rule: R072
    kind: update
    message: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: node-boots-into-a-partition
  description: >-
    n2 left cleanly and now boots into a partition. The holder does not know that it is being
    challenged, so the arbiter waits until its next steady-state report is overdue.
  like: power-loss-of-the-holder
  but: {nodes.n1.members: [n1]}
  narrowly_not: R070
  expect:
    rule: R999
    kind: keep
    message: "n1 keeps 203.0.113.10 (eip) for now: n2 claims it, and n1 has 8.0 s left to report"

- name: holder-that-cannot-read-its-pacemaker
  description: >-
    The holder reports every second, but has been unable to query Pacemaker for 3 s. Its reports
    neither release the address nor count as a response to the challenge.
  like: power-loss-of-the-holder
  but:
    nodes.n1.received: 200 ms ago
    nodes.n1.pacemaker: unknown
    nodes.n1.resources.eip: unknown for 2.8 s
  expect:
    rule: R070
    kind: grant
    to: n2
    message: "n2 gets 203.0.113.10 (eip) under term 8: n1 stopped reporting (3.0 s)"

- name: holder-that-could-not-read-its-pacemaker-once
  description: A single failed Pacemaker query does not show whether the service is running.
  like: holder-that-cannot-read-its-pacemaker
  but: {nodes.n1.resources.eip: unknown for 300 ms}
  narrowly_not: R070
  expect:
    rule: R999
    kind: keep
    message: "n1 keeps 203.0.113.10 (eip) for now: n2 claims it, and n1 has 2.5 s left to report"

- name: holder-whose-agent-does-not-know-the-resource
  description: >-
    The holder's agent was restarted with other resources, so its reports never count as a response
    to the challenge.
  like: power-loss-of-the-holder
  but:
    nodes.n1.received: 200 ms ago
    nodes.n1.resources: {vip: started for 60 s}
  expect:
    rule: R070
    kind: grant
    to: n2
    message: "n2 gets 203.0.113.10 (eip) under term 8: n1 stopped reporting (3.0 s)"

- name: claimant-that-cannot-read-its-pacemaker
  description: >-
    Pacemaker runs the resource agent's start action on n2, so n2 claims the address regardless of
    the output of crm_mon.
  like: power-loss-of-the-holder
  but: {nodes.n2.pacemaker: unknown}
  expect:
    rule: R070
    kind: grant
    to: n2
    message: "n2 gets 203.0.113.10 (eip) under term 8: n1 stopped reporting (3.0 s)"
