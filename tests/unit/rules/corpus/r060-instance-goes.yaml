- name: holder-instance-is-stopped-at-ec2
  says: Somebody stops the holder's instance in the console; EC2 says so before anyone misses it.
  nodes:
    n1: {heard: 1 s ago, resources: {eip: started for 60 s}, ec2: {state: stopping}}
    n2: {next_within: 500 ms, resources: {eip: starting for 100 ms}, awaiting: [eip]}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R060
    kind: grant
    to: n2
    sentence: "n2 gets 203.0.113.10 (eip) under term 8: EC2 reports that n1 is stopping"

- name: holder-instance-runs
  says: EC2's latest word is that the holder's instance runs.
  like: holder-instance-is-stopped-at-ec2
  but: {nodes.n1.ec2.state: running}
  narrowly_not: R060
  expect:
    rule: R072
    kind: update
    sentence: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: holder-instance-came-back
  says: The instance was stopped and started; the agent's new incarnation proves that it is back.
  like: holder-instance-is-stopped-at-ec2
  but: {nodes.n1.ec2.incarnation: 0}
  narrowly_not: R060
  expect:
    rule: R072
    kind: update
    sentence: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: word-of-ec2-about-an-earlier-life
  says: >-
    EC2's word is more than half a minute old, and n1 still speaks. A stop and a start take longer,
    so the word came so late that it was kept as one about the instance's new life.
  like: holder-instance-is-stopped-at-ec2
  but: {nodes.n1.ec2.heard: 31.001 s ago}
  narrowly_not: R060
  expect:
    rule: R072
    kind: update
    sentence: "n1 keeps 203.0.113.10 (eip): it is still reporting, so n2's claim is a split-brain and is refused; Pacemaker will stop the resource on n2"

- name: holder-instance-goes-and-nobody-claims
  says: EC2 says that the holder is terminated, but no node has started the service yet.
  like: holder-instance-is-stopped-at-ec2
  but: {nodes.n2.resources: {eip: stopped for 60 s}}
  narrowly_not: R060
  expect:
    rule: R999
    kind: keep
    calm: true
    sentence: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: replaced-instance-under-the-same-name
  says: >-
    n1's instance was terminated and replaced by a new one, also called n1, on which Pacemaker
    starts the service; the name is the same, the identity is not.
  nodes:
    old: {name: n1, instance: 1, heard: 200 s ago, resources: {eip: started for 9 h},
          ec2: {state: terminated, heard: 190 s ago}}
    n2: {nofailover: true}
    new: {name: n1, instance: 9, next_within: 500 ms, resources: {eip: starting for 400 ms},
          awaiting: [eip]}
  addresses: {eip: {holder: old}}
  expect:
    rule: R060
    kind: grant
    to: new
    sentence: "n1 gets 203.0.113.10 (eip) under term 8: EC2 reports that n1 is terminated"
