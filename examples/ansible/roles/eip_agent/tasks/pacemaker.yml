---
# Without --yes and without a terminal, setup only shows its commands. It then exits with 2 if there are any,
# with 0 if there is nothing to change, and with 75 on a node that does not run the service.
- name: Run eip-agent setup
  vars:
    eip_agent_setup_options: >-
      {{ '--with ' ~ (eip_agent_with | quote) if eip_agent_with else '' }}
      {{ '--accept-unknown' if eip_agent_accept_unknown | bool else '' }}
  ansible.builtin.shell: |
    plan=$(eip-agent setup {{ eip_agent_setup_options }} < /dev/null)
    status=$?
    if [ "$status" = 2 ] && {{ 'false' if ansible_check_mode else 'true' }}; then
      eip-agent setup --yes {{ eip_agent_setup_options }} < /dev/null || exit 1
    else
      printf '%s\n' "$plan"
    fi
    exit "$status"
  check_mode: false
  throttle: 1 # If no service is running yet, all nodes would otherwise apply the changes at the same time.
  register: eip_agent_setup
  changed_when: eip_agent_setup.rc == 2
  failed_when: eip_agent_setup.rc not in [0, 2, 75]

- name: Show the output of eip-agent setup
  ansible.builtin.debug:
    msg: "{{ eip_agent_setup.stdout_lines + eip_agent_setup.stderr_lines }}"
