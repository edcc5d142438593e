---
# ansible-playbook --inventory inventory.yml site.yml
- name: Set up the EIP Arbiter agent on the cluster nodes
  hosts: web
  become: true
  roles:
    - role: eip_agent
