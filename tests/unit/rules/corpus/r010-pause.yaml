- name: power-loss-while-paused
  says: The holder lost power while people work on the cluster and paused it.
  paused_for: 5 min
  nodes:
    n1: {heard: 5 s ago, resources: {eip: started for 60 s}}
    n2: {next_within: 500 ms, resources: {eip: starting for 500 ms},
         awaiting: [eip], lost: {n1: 3.5 s}, in_alarm_for: 3.5 s}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R010
    kind: keep
    sentence: "paused for 300 s more; otherwise R070 would apply: n2 gets 203.0.113.10 (eip) under term 8: n1 stopped reporting (3.5 s)"

- name: the-pause-ran-out
  says: The same, at the millisecond at which the pause ends.
  like: power-loss-while-paused
  but: {paused_for: 0 s}
  narrowly_not: R010
  expect:
    rule: R070
    kind: grant
    to: n2
    sentence: "n2 gets 203.0.113.10 (eip) under term 8: n1 stopped reporting (3.5 s)"

- name: an-order-while-paused
  says: An operator who paused the cluster orders a failover. A pause does not stop orders.
  like: power-loss-while-paused
  but: {addresses.eip.order: {target: n2}}
  narrowly_not: R010
  expect:
    rule: R020
    kind: grant
    to: n2
    sentence: "n2 gets 203.0.113.10 (eip) under term 8: an operator requested it (request ops-1)"

- name: a-move-from-before-the-pause
  says: A move was granted before the pause, and has to finish.
  like: calm-while-paused
  but: {addresses.eip.phase: moving}
  narrowly_not: R010
  expect:
    rule: R031
    kind: resume
    sentence: "the move of 203.0.113.10 (eip) to n1 (term 7) did not finish and is being resumed"

- name: calm-while-paused
  says: Nothing happens in a paused cluster, and nobody has to know.
  paused_for: 5 min
  nodes:
    n1: {resources: {eip: started for 60 s}}
    n2: {}
  addresses: {eip: {holder: n1}}
  expect:
    rule: R010
    kind: keep
    calm: true
    sentence: "paused for 300 s more; otherwise R999 would apply: n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: another-node-claims-while-paused-for-a-switchover
  says: The switchover was for n2, but n3 claims what n1 released; nobody ordered that.
  paused_for: 5 min
  nodes:
    n1: {resources: {eip: stopped for 1 s}}
    n2: {}
    n3: {next_within: 500 ms, resources: {eip: starting for 500 ms}, awaiting: [eip]}
  addresses: {eip: {holder: n1, order: {target: n2, issued: 1 s ago}}}
  expect:
    rule: R010
    kind: keep
    sentence: "paused for 300 s more; otherwise R061 would apply: n3 gets 203.0.113.10 (eip) under term 8: n1 is not running the resource"
