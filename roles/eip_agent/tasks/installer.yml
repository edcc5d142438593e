---
# The tasks delete the installer before they fail. An `always` section cannot do that, because before
# ansible-core 2.17, it would let the next node change after a failure.

# Each host has its own folder, because `run_once` would depend on the state of the first host.
- name: Build the installer
  ansible.builtin.shell: >-
    {{ ansible_playbook_python | quote }} -B {{ role_path | quote }}/../../node_agent/packaging/build.py
    --only sh "$(mktemp -d)"
  register: __eip_agent_installer
  delegate_to: localhost
  become: false
  check_mode: false
  changed_when: false

- name: Run the installer
  ansible.builtin.script:
    cmd: >-
      {{ __eip_agent_installer.stdout | quote }} --reset
      {{ (__eip_agent_settings.stdout | from_json).items() | map('join', '=') | map('quote') | join(' ') }}
      {{ '--downgrade' if eip_agent_downgrade | bool else '' }}
      {{ '--dry-run' if __eip_agent_is_dry_run else '' }}
    executable: /bin/sh
  register: __eip_agent_result
  check_mode: false
  changed_when: not __eip_agent_is_dry_run and __eip_agent_result.rc == 0
  failed_when: false

- name: Delete the installer
  ansible.builtin.file:
    path: "{{ __eip_agent_installer.stdout | dirname }}"
    state: absent
  delegate_to: localhost
  become: false
  check_mode: false
  changed_when: false

# A dry run exits with 3 if it has found changes.
- name: Stop if the installer has failed
  ansible.builtin.fail:
    msg: >-
      {{ (__eip_agent_result.stdout_lines | default([]) + __eip_agent_result.stderr_lines | default([]))
      | select | list or __eip_agent_result.msg }}
  when: __eip_agent_result.rc | default(1) not in [0, 3]
