---
# Ansible checks the types in meta/argument_specs.yml first, but continues with the hosts that have passed.
- name: Require that no node has failed
  ansible.builtin.assert:
    that: ansible_play_hosts | length == ansible_play_hosts_all | length
    fail_msg: Another node has failed or is unreachable. To continue without that node, use --limit.
    quiet: true

- name: Refuse unknown variables
  vars:
    __eip_agent_specs: "{{ lookup('file', role_path ~ '/meta/argument_specs.yml') | from_yaml }}"
    __eip_agent_unknown: >-
      {{ query('varnames', '^eip_agent_') | difference(__eip_agent_specs.argument_specs.main.options | list) }}
  ansible.builtin.assert:
    that: __eip_agent_unknown | length == 0
    fail_msg: The role has no variable {{ __eip_agent_unknown | sort | join(', ') }}. See {{ role_path }}/README.md.
    quiet: true

# Ansible accepts a string for these types, but does not convert it.
- name: Refuse strings in place of collections
  ansible.builtin.assert:
    that: eip_agent_settings is mapping and eip_agent_guard_users is not string
    fail_msg: eip_agent_settings must be a dictionary, and eip_agent_guard_users must be a list.
    quiet: true

# Later tasks pass the settings as arguments, which other users and the logs would show.
- name: Refuse a password in a URL
  ansible.builtin.assert:
    that: eip_agent_settings.values() | map('string') | select('match', '[^/].*@') | list == []
    fail_msg: The agent supports no user name or password in a URL. Remove them from eip_agent_settings.
    quiet: true

# Setup on one node changes the whole cluster.
- name: Require one state for each cluster
  ansible.builtin.assert:
    that: >-
      ansible_play_hosts | map('extract', hostvars)
      | selectattr('eip_agent_cluster_id', 'defined') | selectattr('eip_agent_cluster_id', 'eq', eip_agent_cluster_id)
      | map(attribute='eip_agent_state', default=eip_agent_state) | unique | length < 2
    fail_msg: The nodes of {{ eip_agent_cluster_id }} have different values for eip_agent_state.
    quiet: true

# In the other states, the installer makes this check.
- name: Refuse to remove a node of another cluster
  when: eip_agent_state == 'absent'
  block:
    - name: Check whether the agent has settings
      ansible.builtin.stat:
        path: /etc/eip-agent/eip-agent.conf
        follow: true
      register: __eip_agent_file

    # A malformed file could contain a password.
    - name: Fetch the agent's settings
      ansible.builtin.slurp:
        src: /etc/eip-agent/eip-agent.conf
      register: __eip_agent_config
      when: __eip_agent_file.stat.exists
      no_log: true

    - name: Read the node's cluster
      ansible.builtin.command:
        argv: ["{{ ansible_playbook_python }}", -B, "{{ role_path }}/files/read_cluster_id.py"]
        stdin: "{{ __eip_agent_config.content | default('') }}"
      register: __eip_agent_cluster
      delegate_to: localhost
      become: false
      check_mode: false
      changed_when: false
      failed_when: false
      no_log: true

    - name: Require that the node is in this cluster
      ansible.builtin.assert:
        that: __eip_agent_cluster.rc == 0 and __eip_agent_cluster.stdout in ['', eip_agent_cluster_id | string]
        fail_msg: >-
          /etc/eip-agent/eip-agent.conf:
          {{ __eip_agent_cluster.stderr or 'the node is in the cluster ' ~ __eip_agent_cluster.stdout }}
        quiet: true

- name: Refuse a trial after setup
  when: eip_agent_state == 'trial'
  block:
    - name: Search for the alert that setup adds
      ansible.builtin.command: cibadmin --query --xpath "//alert[@id='eip-agent']"
      register: __eip_agent_alert
      check_mode: false
      changed_when: false
      failed_when: false

    - name: Require that setup has not run
      ansible.builtin.assert:
        that: __eip_agent_alert.rc != 0
        fail_msg: The arbiter already moves the IP. To return to a trial, first run the role with eip_agent_state=absent.
        quiet: true
