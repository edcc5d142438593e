- name: planned-move-to-a-node-without-an-agent
  description: >-
    The agent of n2 is dead. Pacemaker has moved the service from n1 to n2, and n1 reports that.
  nodes:
    n1: {resources: {eip: stopped for 200 ms}, active_on: [n2]}
    n2: {received: 40 s ago}
  confirmed: [n1, n2]
  addresses: {eip: {holder: n1}}
  expect: {rule: witness, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): n1 reports that the service has moved to n2"

- name: last-report-of-the-target-shows-the-ip
  description: n2 lost its access to AWS when the IP left it, so its last report predates that move.
  extends: planned-move-to-a-node-without-an-agent
  changes: {nodes.n2.public_ips: [203.0.113.10], addresses.eip.granted: 39 s ago}
  expect: {rule: witness, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): n1 reports that the service has moved to n2"

- name: no-witness-sees-the-service
  description: The service runs nowhere, or its promotion has not finished.
  extends: planned-move-to-a-node-without-an-agent
  changes: {nodes.n1.active_on: []}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: witnessing-holder-has-not-released
  description: The service still runs on n1, so the IP stays there.
  extends: planned-move-to-a-node-without-an-agent
  changes: {nodes.n1.resources.eip: started for 60 s}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: target-reports-after-the-witness
  description: The newer report of n2 shows that the service has stopped there.
  extends: planned-move-to-a-node-without-an-agent
  changes: {nodes.n2.received: 0 s ago}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: target-may-have-reported-after-the-witness
  description: Timestamps have a resolution of 1 s, so the order of the two reports is unknown.
  extends: planned-move-to-a-node-without-an-agent
  changes: {nodes.n2.received: 1 s ago}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: target-reported-just-before-the-witness
  description: An older report of a stopped service does not block the move.
  extends: planned-move-to-a-node-without-an-agent
  changes: {nodes.n2.received: 1.001 s ago}
  expect: {rule: witness, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): n1 reports that the service has moved to n2"

- name: new-report-with-an-old-view
  description: n1 reported after n2, but its view of Pacemaker is older than the report of n2.
  extends: target-reported-just-before-the-witness
  changes: {nodes.n1.view_age: 5 s}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: target-has-just-failed
  description: The agent of n2 is alive and reports a failure, which a witness cannot always see.
  extends: target-reported-just-before-the-witness
  changes: {nodes.n2.resources.eip: failed for 1 s}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: target-failed-before-its-agent-died
  description: The service has been restarted on n2 since that report.
  extends: planned-move-to-a-node-without-an-agent
  changes: {nodes.n2.resources.eip: failed for 1 s}
  expect: {rule: witness, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): n1 reports that the service has moved to n2"

- name: target-cannot-read-its-pacemaker
  description: A newer report without information does not contradict the witness.
  extends: planned-move-to-a-node-without-an-agent
  changes:
    nodes.n2.received: 0 s ago
    nodes.n2.pacemaker: unknown
    nodes.n2.resources.eip: unknown for 60 s
  expect: {rule: witness, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): n1 reports that the service has moved to n2"

- name: witness-observed-after-the-last-move
  description: The view of n1 is certainly newer than the move to n1.
  extends: planned-move-to-a-node-without-an-agent
  changes: {nodes.n1.view_age: 5 s, addresses.eip.granted: 6.001 s ago}
  expect: {rule: witness, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): n1 reports that the service has moved to n2"

- name: witness-observed-before-the-last-move
  description: >-
    The report is newer than the move, but its view could show the node that the IP has just left.
  extends: witness-observed-after-the-last-move
  changes: {addresses.eip.granted: 6 s ago}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: witness-is-no-longer-fresh
  description: The service may have moved since the last report of n1.
  extends: planned-move-to-a-node-without-an-agent
  changes: {nodes.n1.received: 23 s ago}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: witness-is-still-joining
  description: A node that is joining may show the state of another partition.
  extends: planned-move-to-a-node-without-an-agent
  changes: {nodes.n1.pacemaker: pending}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: witness-is-not-a-confirmed-member
  description: Even the holder cannot speak for a member that it has never met.
  extends: planned-move-to-a-node-without-an-agent
  changes: {confirmed: [n2]}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: witness-has-lost-the-target
  description: Pacemaker shows the resources of a dead node until the membership changes.
  extends: planned-move-to-a-node-without-an-agent
  changes: {nodes.n1.lost.n2: 1 s, nodes.n1.members: [n1, n2]}
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: witnessed-node-is-only-joining
  description: Any instance can report the name n2.
  extends: planned-move-to-a-node-without-an-agent
  changes: {confirmed: [n1], joining: [n2]}
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: witnessed-node-is-shutting-down
  description: EC2 reports that n2 is about to stop.
  extends: planned-move-to-a-node-without-an-agent
  changes: {nodes.n2.ec2.state: stopping}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: witnessed-node-was-started-again
  description: The instance of n2 was stopped and started, but its agent has not reported since.
  extends: planned-move-to-a-node-without-an-agent
  changes: {nodes.n2.received: 600 s ago, nodes.n2.ec2.state: stopped, nodes.n2.ec2.received: 500 s ago}
  expect: {rule: witness, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): n1 reports that the service has moved to n2"

- name: witnessed-node-was-terminated
  description: The witness must mean another instance that has the name n2.
  extends: witnessed-node-was-started-again
  changes: {nodes.n2.ec2.state: terminated}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: witnessed-node-lacks-the-private-ip
  description: EC2 could not associate the IP with n2.
  extends: planned-move-to-a-node-without-an-agent
  changes: {nodes.n2.lacks_private_ip: true}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: replacement-has-the-name-of-the-witnessed-node
  description: Two members are named n2, and the witness could mean either of them.
  extends: planned-move-to-a-node-without-an-agent
  changes: {nodes.n3.name: n2, nodes.n3.received: 50 s ago, confirmed: [n1, n2, n3]}
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: unverified-clone-has-the-name-of-the-witnessed-node
  description: A clone that never joined the cluster cannot block the move.
  extends: planned-move-to-a-node-without-an-agent
  changes: {nodes.n3.name: n2}
  expect: {rule: witness, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): n1 reports that the service has moved to n2"

- name: witness-sees-another-resource-agent
  description: The cluster has returned to awseip since n2 last reported.
  extends: planned-move-to-a-node-without-an-agent
  changes: {nodes.n1.moved_externally: [eip]}
  expect: {rule: witness, kind: grant, to: n2}
  message: "n2 gets 203.0.113.10 (eip): n1 reports that the service has moved to n2; another resource agent moves the IP"

- name: second-ip-of-a-group-follows
  description: >-
    The first IP of the group has just moved to n2, and the same report moves the second.
  nodes:
    n1: {received: 1 s ago, resources: {eip: stopped for 1 s in eip, vip: stopped for 1 s in eip},
         active_on: [n2]}
    n2: {received: 40 s ago}
  confirmed: [n1, n2]
  addresses: {eip: {holder: n2, granted: 0 s ago}, vip: {holder: n1}}
  address: vip
  expect: {rule: witness, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.11 (vip): n1 reports that the service has moved to n2"

- name: third-node-witnesses-a-failover
  description: >-
    n1 lost power, and the agent of n2 is dead. n3 has challenged n1 for 3 s, and sees the service
    on n2.
  nodes:
    n1: {received: 5 s ago, resources: {eip: started for 60 s}, active_on: [n1]}
    n2: {received: 40 s ago}
    n3: {next_within: 1 s, lost: {n1: 4 s}, challenging_for: 3 s, active_on: [n2]}
  confirmed: [n1, n2, n3]
  addresses: {eip: {holder: n1}}
  expect: {rule: witness, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): n3 reports that the service has moved to n2"

- name: holder-has-time-to-respond-to-the-witness
  description: The challenge of n3 has one millisecond left.
  extends: third-node-witnesses-a-failover
  changes: {nodes.n3.challenging_for: 2.999 s}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: holder-responds-to-the-witness
  description: n1 is alive in another partition, and keeps the IP.
  extends: third-node-witnesses-a-failover
  changes: {nodes.n1.received: 1 s ago}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: witness-reports-again-after-a-gap
  description: An outage of the arbiter might have hidden the reports of n1.
  extends: third-node-witnesses-a-failover
  changes: {gap_ended: 2.999 s ago}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: witness-does-not-challenge-the-holder
  description: >-
    n3 neither sees nor suspects n1. Gaps in its reports are not recorded, so the silence of n1
    could be an outage of the arbiter.
  extends: third-node-witnesses-a-failover
  changes:
    nodes.n1.received: 60 s ago
    nodes.n2.received: 60 s ago
    nodes.n3.lost: {}
    nodes.n3.members: [n2, n3]
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: witness-sees-that-a-silent-holder-has-stopped
  description: The agents of n1 and n2 are dead, and n3 reaches both nodes.
  extends: third-node-witnesses-a-failover
  changes:
    nodes.n1.received: 60 s ago
    nodes.n3.lost: {}
    nodes.n3.challenging_for: null
    addresses.eip.looked_up: 40 s ago
  expect: {rule: witness, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): n3 reports that the service has moved to n2"

- name: witness-sees-the-service-on-the-holder-too
  description: n1 still runs the service, although its agent is dead.
  extends: witness-sees-that-a-silent-holder-has-stopped
  changes: {nodes.n3.active_on: [n1, n2]}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: joining-instance-is-no-witness
  description: No member has confirmed n3.
  extends: third-node-witnesses-a-failover
  changes: {confirmed: [n1, n2], joining: [n3]}
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: unverified-instance-is-no-witness
  description: n3 has never joined the cluster.
  extends: third-node-witnesses-a-failover
  changes: {confirmed: [n1, n2]}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: newer-view-contradicts-the-witness
  description: n3 saw the service start on n2. n1 has seen since that it stopped there.
  extends: third-node-witnesses-a-failover
  changes:
    nodes.n1.received: 0 s ago
    nodes.n1.resources.eip: stopped for 5 s
    nodes.n1.active_on: []
    nodes.n3.lost: {}
    nodes.n3.view_age: 2 s
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: newer-view-is-from-another-partition
  description: n1 cannot reach n2 or n3, so it knows nothing about them.
  extends: newer-view-contradicts-the-witness
  changes: {nodes.n1.members: [n1]}
  expect: {rule: witness, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): n3 reports that the service has moved to n2"
