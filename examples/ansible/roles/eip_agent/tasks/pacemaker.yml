---
# Without --yes and without a terminal, setup only shows its changes. It then exits with 2 if there are any,
# with 0 if there is nothing to change, and with 75 if it must run on the active node first.
- name: Run eip-agent setup
  vars:
    eip_agent_setup_options: "{{ '--allow-dummy' if eip_agent_allow_dummy | bool else '' }}"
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
  throttle: 1 # All nodes would otherwise apply the same changes at the same time.
  register: eip_agent_setup
  changed_when: eip_agent_setup.rc == 2
  failed_when: eip_agent_setup.rc not in [0, 2, 75]

- name: Show the output of eip-agent setup
  ansible.builtin.debug:
    msg: "{{ eip_agent_setup.stdout_lines + eip_agent_setup.stderr_lines }}"
