---
- name: Restart the metadata guard
  ansible.builtin.systemd:
    name: eip-metadata-guard
    state: restarted
    daemon_reload: true
  when: not eip_agent_install_skipped

- name: Restart the agent
  ansible.builtin.systemd:
    name: eip-agent
    state: restarted
  when: not eip_agent_install_skipped
