- name: holder-instance-is-stopped-in-ec2
  description: >-
    An operator stops the holder's instance in the console. The EC2 event arrives before any node
    detects the loss.
  nodes:
    n1: {received: 1 s ago, resources: {eip: started for 60 s}, ec2: {state: stopping}}
    n2: {next_within: 500 ms, resources: {eip: starting for 100 ms}, awaiting: [eip]}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R060
    kind: grant
    to: n2
    message: "n2 gets 203.0.113.10 (eip) under term 8: EC2 reports that n1 is stopping"

- name: holder-instance-runs
  description: The latest EC2 event shows that the holder's instance is running.
  like: holder-instance-is-stopped-in-ec2
  but: {nodes.n1.ec2.state: running}
  narrowly_not: R060
  expect:
    rule: R072
    kind: update
    message: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: holder-instance-came-back
  description: >-
    The instance was stopped and started; the agent's new incarnation proves that it is back.
  like: holder-instance-is-stopped-in-ec2
  but: {nodes.n1.ec2.incarnation: 0}
  narrowly_not: R060
  expect:
    rule: R072
    kind: update
    message: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: ec2-event-from-before-a-restart
  description: >-
    The EC2 event is more than 30 s old, and n1 still reports. The event must have arrived after the
    instance restarted, and was wrongly attributed to the new incarnation.
  like: holder-instance-is-stopped-in-ec2
  but: {nodes.n1.ec2.received: 31.001 s ago}
  narrowly_not: R060
  expect:
    rule: R072
    kind: update
    message: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: holder-is-terminated-and-no-node-claims
  description: EC2 reports that the holder is terminated, but no node has started the service yet.
  like: holder-instance-is-stopped-in-ec2
  but: {nodes.n2.resources: {eip: stopped for 60 s}}
  narrowly_not: R060
  expect:
    rule: R999
    kind: keep
    routine: true
    message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: replaced-instance-under-the-same-name
  description: >-
    n1's instance was terminated and replaced by a new one, also called n1, on which Pacemaker
    starts the service; the name is the same, the identity is not.
  nodes:
    old: {name: n1, instance: 1, received: 200 s ago, resources: {eip: started for 9 h},
          ec2: {state: terminated, received: 190 s ago}}
    n2: {nofailover: true}
    new: {name: n1, instance: 9, next_within: 500 ms, resources: {eip: starting for 400 ms},
          awaiting: [eip]}
  addresses: {eip: {holder: old}}
  expect:
    rule: R060
    kind: grant
    to: new
    message: "n1 gets 203.0.113.10 (eip) under term 8: EC2 reports that n1 is terminated"
