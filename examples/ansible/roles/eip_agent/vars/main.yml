---
eip_agent_folder: /var/cache/eip-agent
eip_agent_copied: "{{ eip_agent_folder }}/{{ eip_agent_package | basename }}"
eip_agent_files: "{{ [eip_agent_package, eip_agent_package_key] | select | list }}"

# True if the agent is missing because check mode skipped its installation.
eip_agent_install_skipped: "{{ ansible_check_mode and not eip_agent_program.stat.exists }}"
