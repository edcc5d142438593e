- name: move-is-in-progress
  description: The arbiter is calling EC2 to move the address to n2, and the deadline is in 1 ms.
  nodes:
    n1: {received: 9 s ago, resources: {eip: started for 60 s}}
    n2: {next_within: 500 ms, resources: {eip: starting for 4 s}, pending_claims: [eip], lost: {n1: 8 s},
         challenging_for: 8 s}
  addresses: {eip: {holder: n2, term: 8, phase: moving, granted: 9 s ago, deadline: in 1 ms}}
  expect: {rule: waiting, kind: keep}
  message: "203.0.113.10 (eip) waits for an earlier call to EC2"

- name: move-is-overdue
  description: >-
    The move to n2 was not confirmed in time, because the function crashed or EC2 refused the call.
  extends: move-is-in-progress
  changes: {addresses.eip.deadline: 0 ms ago}
  near_miss: true
  expect: {rule: move-delayed, kind: update, call: move}
  message: "the move of 203.0.113.10 (eip) to n2 has not finished"

- name: the-move-is-confirmed
  description: The move was confirmed in time, so there is nothing to retry.
  extends: move-is-overdue
  changes: {addresses.eip.phase: settled}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n2 keeps 203.0.113.10 (eip): no other node claims it"

- name: the-new-holder-died-during-its-move
  description: >-
    n2 received the grant and died before the move finished. An unfinished move must not tie the
    address to a dead node, so the claim of n1 wins.
  nodes:
    n1: {next_within: 500 ms, resources: {eip: starting for 4 s}, pending_claims: [eip], lost: {n2: 9 s},
         challenging_for: 9 s}
    n2: {received: 12 s ago, resources: {eip: starting for 1 s}, pending_claims: [eip]}
  addresses: {eip: {holder: n2, term: 8, phase: moving, granted: 12 s ago, deadline: 2 s ago}}
  expect: {rule: active-node-silent, kind: grant, to: n1, call: move}
  message: "n1 gets 203.0.113.10 (eip): n2 stopped reporting"

- name: the-new-holder-reports-during-its-move
  description: n2 has just reported, so its move continues.
  extends: the-new-holder-died-during-its-move
  changes: {nodes.n2.received: 1 s ago}
  near_miss: true
  expect: {rule: move-delayed, kind: update, call: move}
  message: "the move of 203.0.113.10 (eip) to n2 has not finished"

- name: the-target-stopped-before-the-move-finished
  description: >-
    EC2 failed to move the IP from n1 to n2, and n2 has stopped the service since. n1 does not
    report and may be serving again, so the move waits.
  nodes:
    n1: {received: 40 s ago}
    n2: {received: 1 s ago, resources: {eip: stopped for 5 s}}
  addresses:
    eip: {holder: n2, found_on: n1, term: 8, phase: moving, granted: 30 s ago, deadline: 1 s ago}
  expect: {rule: unchanged, kind: keep}
  message: "the move of 203.0.113.10 (eip) waits until n2 is known to run the service"

- name: old-instance-is-stopping-before-the-move-finished
  description: n1 can serve until its instance is off, so the move still waits.
  extends: the-target-stopped-before-the-move-finished
  changes: {nodes.n1.ec2.state: stopping}
  expect: {rule: unchanged, kind: keep}
  message: "the move of 203.0.113.10 (eip) waits until n2 is known to run the service"

- name: old-instance-is-off-before-the-move-finished
  description: n1 cannot be serving, but a move to n2 would not help any client.
  extends: the-target-stopped-before-the-move-finished
  changes: {nodes.n1.ec2.state: stopped}
  expect: {rule: unchanged, kind: keep}
  message: "the move of 203.0.113.10 (eip) waits until n2 is known to run the service"

- name: both-nodes-stopped-and-then-became-unreachable
  description: >-
    n1 reported after n2 that it does not run the service, but it may have started the service since.
  extends: the-target-stopped-before-the-move-finished
  changes: {nodes.n1.received: 25 s ago, nodes.n2.received: 28 s ago}
  expect: {rule: unchanged, kind: keep}
  message: "the move of 203.0.113.10 (eip) waits until n2 is known to run the service"

- name: both-nodes-stopped-before-the-move-finished
  description: Neither node runs the service, so a move would not help any client.
  extends: the-target-stopped-before-the-move-finished
  changes: {nodes.n1.received: 0 s ago}
  expect: {rule: unchanged, kind: keep}
  message: "the move of 203.0.113.10 (eip) waits until n2 is known to run the service"

- name: new-holder-died-before-the-move-deadline
  description: Even a failover does not interrupt a move before its deadline.
  extends: the-new-holder-died-during-its-move
  changes: {addresses.eip.deadline: in 1 ms}
  expect: {rule: waiting, kind: keep}
  message: "203.0.113.10 (eip) waits for an earlier call to EC2"

- name: another-resource-agent-has-taken-over
  description: The cluster has returned to awseip, so the move ends without an EC2 call.
  extends: move-is-overdue
  changes: {nodes.n2.moved_externally: [eip]}
  expect: {rule: move-delayed, kind: update}
  message: "the move of 203.0.113.10 (eip) to n2 has not finished; another resource agent moves the IP"

- name: arbiter-returns-to-a-move-to-a-dead-node
  description: >-
    The arbiter was down for ten minutes, during which n2 died and n1 took the IP. The first report
    of n1 has just arrived.
  nodes:
    n1: {next_within: 1 s, resources: {eip: started for 300 s}, pending_claims: [eip], lost: {n2: 300 s},
         challenging_for: 100 ms, public_ips: [203.0.113.10]}
    n2: {received: 595 s ago, resources: {eip: started for 1 s}}
  addresses:
    eip: {holder: n2, found_on: n1, phase: moving, granted: 10 min ago, deadline: 590 s ago}
  expect: {rule: waiting, kind: keep}
  message: "n2 keeps 203.0.113.10 (eip) for now, although n1 claims it"

- name: dead-target-stays-silent
  description: n2 has had its 3 s to report, so n1 gets the grant.
  extends: arbiter-returns-to-a-move-to-a-dead-node
  changes: {nodes.n1.challenging_for: 3 s}
  expect: {rule: active-node-silent, kind: grant, to: n1, call: move}
  message: "n1 gets 203.0.113.10 (eip): n2 stopped reporting; its instance metadata already shows the IP"

- name: reconciler-runs-before-any-report-arrives
  description: Nothing is known about either node, so the IP stays where it is.
  extends: arbiter-returns-to-a-move-to-a-dead-node
  changes: {nodes.n1.received: 595 s ago}
  expect: {rule: unchanged, kind: keep}
  message: "the move of 203.0.113.10 (eip) waits until n2 is known to run the service"

- name: move-to-a-witnessed-node-is-overdue
  description: >-
    The agent of n2 is dead, and its last report shows the service as stopped. n1 sees the service
    on n2, so the move must finish.
  extends: planned-move-to-a-node-without-an-agent
  changes: {addresses.eip.holder: n2, addresses.eip.found_on: n1, addresses.eip.phase: moving}
  expect: {rule: move-delayed, kind: update, call: move}
  message: "the move of 203.0.113.10 (eip) to n2 has not finished"

- name: witness-no-longer-sees-the-target
  description: Without a witness, nothing shows that n2 is alive.
  extends: move-to-a-witnessed-node-is-overdue
  changes: {nodes.n1.active_on: []}
  expect: {rule: unchanged, kind: keep}
  message: "the move of 203.0.113.10 (eip) waits until n2 is known to run the service"

- name: move-from-a-dead-node-is-stuck
  description: EC2 has failed for a minute to move the IP away from n1, which is dead.
  extends: move-is-overdue
  changes:
    nodes.n1.received: 70 s ago
    addresses.eip.found_on: n1
    addresses.eip.granted: 60 s ago
    addresses.eip.failure: unknown
  expect: {rule: move-delayed, kind: update, call: disassociate}
  message: "disassociating 203.0.113.10 (eip), because EC2 does not move it to n2"

- name: move-is-not-stuck-yet
  description: The move has been failing for less than a minute.
  extends: move-from-a-dead-node-is-stuck
  changes: {addresses.eip.granted: 59.999 s ago}
  expect: {rule: move-delayed, kind: update, call: move}
  message: "the move of 203.0.113.10 (eip) to n2 has not finished"

- name: stuck-move-is-denied
  description: EC2 would also deny the move after a disassociation.
  extends: move-from-a-dead-node-is-stuck
  changes: {addresses.eip.failure: denied}
  expect: {rule: move-delayed, kind: update, call: move}
  message: "the move of 203.0.113.10 (eip) to n2 has not finished"

- name: stuck-move-from-a-node-that-serves
  description: A disassociation would disconnect the clients of n1.
  extends: move-from-a-dead-node-is-stuck
  changes: {nodes.n1.received: 1 s ago}
  expect: {rule: move-delayed, kind: update, call: move}
  message: "the move of 203.0.113.10 (eip) to n2 has not finished"
