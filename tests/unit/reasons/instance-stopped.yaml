- name: holder-instance-is-stopping
  description: >-
    An operator stops the instance of n1, and Pacemaker starts the service on n2. The EC2 event
    arrives before any node detects the loss.
  nodes:
    n1: {received: 1 s ago, resources: {eip: started for 60 s}, ec2: {state: stopping}}
    n2: {next_within: 500 ms, resources: {eip: starting for 100 ms}, pending_claims: [eip]}
  addresses: {eip: {holder: n1}}
  expect: {rule: instance-stopped, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): EC2 reports that n1 is stopping"

- name: holder-instance-runs
  description: The latest EC2 event shows that the holder's instance is running.
  extends: holder-instance-is-stopping
  changes: {nodes.n1.ec2.state: running}
  near_miss: true
  expect: {rule: waiting, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip) for now, although n2 claims it"

- name: holder-instance-has-restarted
  description: >-
    The instance was stopped and started; the agent's new incarnation proves that it is back.
  extends: holder-instance-is-stopping
  changes: {nodes.n1.ec2.incarnation: 0}
  near_miss: true
  expect: {rule: waiting, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip) for now, although n2 claims it"

- name: ec2-event-from-before-a-restart
  description: >-
    The EC2 event is more than 30 s old, and n1 still reports. The event must have arrived after the
    instance restarted, and was wrongly attributed to the new incarnation.
  extends: holder-instance-is-stopping
  changes: {nodes.n1.ec2.received: 31.001 s ago}
  near_miss: true
  expect: {rule: waiting, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip) for now, although n2 claims it"

- name: holder-is-stopping-and-no-node-claims
  description: EC2 reports that the holder is stopping, but no node has started the service yet.
  extends: holder-instance-is-stopping
  changes: {nodes.n2.resources: {eip: stopped for 60 s}}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: replaced-instance-under-the-same-name
  description: >-
    The instance of n1 was terminated, and Pacemaker starts the service on a replacement with the
    same name. The arbiter distinguishes the two by instance ID.
  nodes:
    old: {name: n1, instance: 1, received: 200 s ago, resources: {eip: started for 9 h},
          ec2: {state: terminated, received: 190 s ago}}
    n2: {}
    new: {name: n1, instance: 9, next_within: 500 ms, resources: {eip: starting for 400 ms},
          pending_claims: [eip]}
  addresses: {eip: {holder: old}}
  expect: {rule: instance-stopped, kind: grant, to: new, call: move}
  message: "n1 gets 203.0.113.10 (eip): EC2 reports that n1 is terminated"

- name: holder-instance-is-stopped
  description: The holder's instance has finished stopping.
  extends: holder-instance-is-stopping
  changes: {nodes.n1.ec2.state: stopped}
  expect: {rule: instance-stopped, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): EC2 reports that n1 is stopped"

- name: holder-instance-is-shutting-down
  description: The holder's instance is being terminated.
  extends: holder-instance-is-stopping
  changes: {nodes.n1.ec2.state: shutting-down}
  expect: {rule: instance-stopped, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): EC2 reports that n1 is shutting-down"

- name: silent-holder-instance-runs
  description: An EC2 event for a running instance does not shorten the challenge.
  extends: one-millisecond-left-to-respond
  changes: {nodes.n1.ec2.state: running}
  expect: {rule: waiting, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip) for now, although n2 claims it"

- name: claimant-instance-is-stopping
  description: A node whose instance is shutting down does not get the IP.
  extends: power-loss-of-the-holder
  changes: {nodes.n2.ec2.state: stopping}
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"
