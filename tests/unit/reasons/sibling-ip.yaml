- name: part-of-the-group-has-moved
  description: n1 was silent long enough to lose the service's first IP, and now reports again.
  address: vip
  nodes:
    n1: {resources: {eip: started for 60 s in web, vip: started for 60 s in web}}
    n2:
      resources: {eip: started for 1 s in web, vip: starting for 500 ms in web}
      pending_claims: [vip]
      lost: {n1: 5 s}
      challenging_for: 5 s
  addresses: {eip: {holder: n2, granted: 1 s ago}, vip: {holder: n1, granted: 90 s ago}}
  expect: {rule: sibling-ip, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.11 (vip): the other floating IPs of the service have moved away from n1"

- name: independent-services
  description: Only the claimant reports that the two resources form a group.
  extends: part-of-the-group-has-moved
  changes: {nodes.n1.resources.eip: started for 60 s}
  near_miss: true
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.11 (vip): it is still reporting, although n2 runs the service too (split-brain)"

- name: group-is-moving-to-the-holder
  description: The last grant in the group went to n1.
  extends: part-of-the-group-has-moved
  changes: {addresses.eip.granted: 91 s ago}
  near_miss: true
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.11 (vip): it is still reporting, although n2 runs the service too (split-brain)"

- name: rest-of-the-group-is-stopped
  description: n2 has the other address, but does not run its resource.
  extends: part-of-the-group-has-moved
  changes: {nodes.n2.resources.eip: stopped for 1 s in web}
  near_miss: true
  expect: {rule: split-brain, kind: update}
  message: "n1 keeps 203.0.113.11 (vip): it is still reporting, although n2 runs the service too (split-brain)"
