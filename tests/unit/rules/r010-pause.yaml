- name: power-loss-while-paused
  description: The holder, n1, lost power while the cluster was paused for maintenance.
  paused_for: 5 min
  nodes:
    n1: {received: 5 s ago, resources: {eip: started for 60 s}}
    n2: {next_within: 500 ms, resources: {eip: starting for 500 ms},
         awaiting: [eip], lost: {n1: 3.5 s}, challenging_for: 3.5 s}
  addresses: {eip: {holder: n1}}
  expect: {rule: R010, kind: keep}
  message: "paused for 300 s more; otherwise R070 would apply: n2 gets 203.0.113.10 (eip): n1 stopped reporting (3.5 s)"

- name: pause-has-ended
  description: The failover happens in the millisecond in which the pause ends.
  extends: power-loss-while-paused
  changes: {paused_for: 0 s}
  near_miss_of: R010
  expect: {rule: R070, kind: grant, to: n2}
  message: "n2 gets 203.0.113.10 (eip): n1 stopped reporting (3.5 s)"

- name: failover-request-while-paused
  description: An operator requests a failover in a paused cluster. A pause does not block requests.
  extends: power-loss-while-paused
  changes: {addresses.eip.request: {target: n2}}
  near_miss_of: R010
  expect: {rule: R020, kind: grant, to: n2}
  message: "n2 gets 203.0.113.10 (eip): an operator requested it (request ops-1)"

- name: a-move-from-before-the-pause
  description: A move was granted before the pause, and has to finish.
  extends: steady-state-while-paused
  changes: {addresses.eip.phase: moving}
  near_miss_of: R010
  expect: {rule: R031, kind: resume}
  message: "the move of 203.0.113.10 (eip) to n1 did not finish and is being resumed"

- name: steady-state-while-paused
  description: Nothing changes in a paused cluster, so nothing is logged.
  paused_for: 5 min
  nodes:
    n1: {resources: {eip: started for 60 s}}
    n2: {}
  addresses: {eip: {holder: n1}}
  expect: {rule: R010, kind: keep, routine: true}
  message: "paused for 300 s more; otherwise R999 would apply: n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: another-node-claims-while-paused-for-a-switchover
  description: >-
    The switchover targets n2, but n3 claims the address that n1 released. The pause still applies
    to n3.
  paused_for: 5 min
  nodes:
    n1: {resources: {eip: stopped for 1 s}}
    n2: {}
    n3: {next_within: 500 ms, resources: {eip: starting for 500 ms}, awaiting: [eip]}
  addresses: {eip: {holder: n1, request: {target: n2, issued: 1 s ago}}}
  expect: {rule: R010, kind: keep}
  message: "paused for 300 s more; otherwise R061 would apply: n3 gets 203.0.113.10 (eip): n1 is not running the resource"

- name: drift-while-paused
  description: Drift is not repaired during a pause.
  extends: steady-state-while-paused
  changes: {nodes.n1.public_ips: []}
  expect: {rule: R010, kind: keep}
  message: "paused for 300 s more; otherwise R080 would apply: n1 gets 203.0.113.10 (eip): it had been moved away from n1"
