---
# It works where the service runs, and exits with 75 elsewhere. Without --yes and without a terminal, it only
# shows its commands, and exits with 2.
- name: Let the agent set Pacemaker up
  ansible.builtin.shell: >-
    eip-agent setup {{ '' if ansible_check_mode else '--yes' }}
    {{ '--with ' ~ (eip_agent_with | quote) if eip_agent_with else '' }} < /dev/null
  check_mode: false
  throttle: 1 # in a cluster without a service, any node would do it
  register: eip_agent_setup
  changed_when: eip_agent_setup.rc in [0, 2] and 'Nothing to change.' not in eip_agent_setup.stdout_lines
  failed_when: eip_agent_setup.rc not in ([0, 2, 75] if ansible_check_mode else [0, 75])

- name: Show its commands and the doctor's findings
  ansible.builtin.debug:
    msg: "{{ eip_agent_setup.stdout_lines + eip_agent_setup.stderr_lines }}"
