---
galaxy_info:
  role_name: eip_agent
  namespace: eip_arbiter
  author: EIP Arbiter
  description: Installs the EIP Arbiter agent on the nodes of a Pacemaker cluster
  license: Apache-2.0
  min_ansible_version: "2.14"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
    - name: Ubuntu
      versions: [jammy, noble]
    - name: EL
      versions: ["8", "9", "10"]
    - name: SLES
      versions: [all]
  galaxy_tags: [aws, elasticip, floatingip, failover, pacemaker]
dependencies: []
