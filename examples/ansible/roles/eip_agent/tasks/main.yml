---
- name: Install the package
  ansible.builtin.import_tasks: install.yml

- name: Check whether the agent is installed
  ansible.builtin.stat:
    path: /usr/bin/eip-agent
  register: eip_agent_program

- name: Write the agent's settings
  ansible.builtin.template:
    src: eip-agent.conf.j2
    dest: /etc/eip-agent/eip-agent.conf
    owner: root
    group: root
    mode: "0644"
  notify: Restart the agent

- name: Configure the metadata guard
  ansible.builtin.import_tasks: guard.yml
  when: eip_agent_guard

- name: Restart the services whose configuration changed
  ansible.builtin.meta: flush_handlers

- name: Start and enable the services
  ansible.builtin.systemd:
    name: "{{ item }}"
    enabled: true
    state: started
  loop: "{{ ['eip-metadata-guard', 'eip-agent'] if eip_agent_guard else ['eip-agent'] }}"
  when: not eip_agent_install_skipped

- name: Report that check mode skips the services
  ansible.builtin.debug:
    msg: The agent is not installed yet, so check mode does not test the start of its services or the setup.
  when: eip_agent_install_skipped

# This step comes last, because setup asks the running agent for the floating IPs.
- name: Configure Pacemaker
  ansible.builtin.import_tasks: pacemaker.yml
  when: eip_agent_pacemaker and not eip_agent_install_skipped
