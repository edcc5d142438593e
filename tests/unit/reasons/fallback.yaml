- name: node-has-used-its-fallback
  description: >-
    n1 lost power during an outage of the arbiter, and n2 moved the IP. The arbiter is back, and EC2
    shows the IP on n2.
  nodes:
    n1: {received: 50 s ago, resources: {eip: started for 60 s}}
    n2: {next_within: 1 s, resources: {eip: started for 40 s}, pending_claims: [eip],
         lost: {n1: 45 s}, challenging_for: 100 ms, used_fallback: 30 s ago}
  confirmed: [n1, n2]
  addresses: {eip: {holder: n1}}
  ec2_shows: n2
  expect: {rule: fallback, kind: grant, to: n2}
  message: "n2 gets 203.0.113.10 (eip): n2 moved the IP itself at 2026-11-22 12:59:30 UTC, using its fallback"

- name: ec2-does-not-show-the-reported-move
  description: The report gets a history entry, but does not move the IP.
  extends: node-has-used-its-fallback
  changes: {ec2_shows: n1}
  expect: {rule: fallback, kind: update}
  message: "203.0.113.10 (eip): n2 moved the IP itself at 2026-11-22 12:59:30 UTC, using its fallback, according to its report only"

- name: unverified-instance-reports-a-move
  description: Only the report of a confirmed member counts.
  extends: node-has-used-its-fallback
  changes: {confirmed: [n1]}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: one-copy-of-a-clone-has-just-used-its-fallback
  description: EC2 does not show the move of n3 yet. A grant to n2 would move the IP a second time.
  nodes:
    n1: {resources: {eip: stopped for 8 s}}
    n2: {next_within: 250 ms, resources: {eip: started for 90 s}, pending_claims: [eip], service: running}
    n3: {next_within: 250 ms, resources: {eip: started for 60 s}, pending_claims: [eip], service: running,
         used_fallback: 2 s ago}
  confirmed: [n1, n2, n3]
  addresses: {eip: {holder: n1, looked_up: 0 s ago}}
  expect: {rule: fallback, kind: grant, to: n3, call: move}
  message: "n3 gets 203.0.113.10 (eip): n3 moved the IP itself at 2026-11-22 12:59:58 UTC, using its fallback"
