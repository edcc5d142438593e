- name: planned-stop-of-the-holder
  description: Pacemaker has stopped the service on n1 and is starting it on n2.
  nodes:
    n1: {resources: {eip: stopped for 200 ms}}
    n2: {next_within: 500 ms, resources: {eip: starting for 100 ms}, pending_claims: [eip]}
  addresses: {eip: {holder: n1}}
  expect: {rule: resource-stopped, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): n1 is not running the resource"

- name: pacemaker-does-not-know-the-resource
  description: >-
    The holder's Pacemaker reports the service as neither running nor stopped. That is not a
    release.
  extends: planned-stop-of-the-holder
  changes: {nodes.n1.resources: {eip: unknown for 200 ms}}
  near_miss: true
  expect: {rule: waiting, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip) for now, although n2 claims it"

- name: resource-failed-on-the-holder
  description: The service failed on n1, and Pacemaker starts it on n2.
  extends: planned-stop-of-the-holder
  changes: {nodes.n1.resources: {eip: failed for 200 ms}}
  expect: {rule: resource-stopped, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): n1 reports the resource as failed"

- name: pacemaker-stopped-on-the-holder
  description: The cluster software was shut down on n1.
  nodes:
    n1: {resources: {eip: started for 60 s}, pacemaker: offline}
    n2: {next_within: 500 ms, resources: {eip: starting for 100 ms}, pending_claims: [eip]}
  addresses: {eip: {holder: n1}}
  expect: {rule: resource-stopped, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): n1 is not running Corosync"

- name: holder-rejoins-after-a-partition
  description: >-
    After a partition ends, Pacemaker on n1 is pending for a few seconds while the service keeps
    running. n1 still reports and has not released the address.
  extends: pacemaker-stopped-on-the-holder
  changes: {nodes.n1.pacemaker: pending}
  near_miss: true
  expect: {rule: waiting, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip) for now, although n2 claims it"

- name: release-without-a-claim
  description: n1 has released the address, but keeps it until n2 starts the service.
  extends: planned-stop-of-the-holder
  changes: {nodes.n2.resources: {eip: stopped for 60 s}}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: release-and-a-claim-that-is-no-longer-fresh
  description: n2's claim is too old. The node may have given up in the meantime.
  extends: planned-stop-of-the-holder
  changes: {nodes.n2.received: 3.001 s ago}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip): no other node claims it"

- name: planned-stop-with-two-addresses
  description: n1 has released one of its two addresses, and only that address moves.
  nodes:
    n1: {resources: {eip: stopped for 200 ms, vip: started for 60 s}}
    n2: {next_within: 500 ms, resources: {eip: starting for 100 ms, vip: stopped for 60 s},
         pending_claims: [eip]}
  addresses: {eip: {holder: n1}, vip: {holder: n1, term: 3}}
  expect: {rule: resource-stopped, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): n1 is not running the resource"

- name: the-other-address-stays
  description: n1 keeps the address whose resource it still runs.
  extends: planned-stop-with-two-addresses
  changes: {address: vip}
  near_miss: true
  expect: {rule: unchanged, kind: keep}
  message: "n1 keeps 203.0.113.11 (vip): no other node claims it"

- name: offline-holder-omits-the-resource
  description: Stopping Pacemaker releases the IP even if the report lists no resources.
  extends: pacemaker-stopped-on-the-holder
  changes: {nodes.n1.resources: {}}
  expect: {rule: resource-stopped, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): n1 is not running Corosync"

- name: failover-by-another-resource-agent
  description: awseip moves the IP itself, so the grant only records the new holder.
  extends: planned-stop-of-the-holder
  changes: {nodes.n2.moved_externally: [eip]}
  expect: {rule: resource-stopped, kind: grant, to: n2}
  message: "n2 gets 203.0.113.10 (eip): n1 is not running the resource; another resource agent moves the IP"

- name: part-of-the-service-failed-on-the-holder
  description: The history names a resource that has failed on n1.
  extends: planned-stop-of-the-holder
  changes: {nodes.n1.resources.eip: stopped for 200 ms after a failure of nginx}
  expect: {rule: resource-stopped, kind: grant, to: n2, call: move}
  message: "n2 gets 203.0.113.10 (eip): n1 is not running the resource, and Pacemaker has recorded a failure of nginx there"

- name: holder-is-unhealthy
  description: Pacemaker can tolerate red health, so that is not a release.
  extends: planned-stop-of-the-holder
  changes: {nodes.n1.resources.eip: started for 60 s, nodes.n1.failing: [red]}
  expect: {rule: waiting, kind: keep}
  message: "n1 keeps 203.0.113.10 (eip) for now, although n2 claims it"
