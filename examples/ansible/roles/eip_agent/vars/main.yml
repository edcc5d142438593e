---
eip_agent_from_file: "{{ eip_agent_package is search('[.](deb|rpm)$') }}"
eip_agent_folder: /var/cache/eip-agent
eip_agent_copied: "{{ eip_agent_folder }}/{{ eip_agent_package | basename }}"
eip_agent_files: "{{ ([eip_agent_package] if eip_agent_from_file else []) + ([eip_agent_package_key] | select) }}"

# Only in check mode does the role come this far without the agent.
eip_agent_only_planned: "{{ ansible_check_mode and not eip_agent_program.stat.exists }}"
