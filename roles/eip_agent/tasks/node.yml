---
- name: Run the installer
  ansible.builtin.script:
    cmd: "{{ __eip_agent_command }}"
    executable: /bin/sh
  when: __eip_agent_dry_run.rc == 3

# A setting such as a proxy can be valid but wrong. The other nodes then keep their working settings.
- name: Wait until the arbiter confirms the agent's reports
  ansible.builtin.command: eip-agent status --json
  register: __eip_agent_status
  changed_when: false
  failed_when: >-
    __eip_agent_status.rc not in [0, 1]
    or (__eip_agent_status.stdout | from_json).resources.values() | selectattr('is_location_current') | list == []
  until: __eip_agent_status is not failed
  retries: 30
  delay: 3
