---
# In a world-writable directory such as /var/tmp, any user could replace the package before root installs it.
- name: Create a package directory that only root can write to
  ansible.builtin.file:
    path: "{{ eip_agent_folder }}"
    state: directory
    owner: root
    group: root
    mode: "0755"

- name: Copy the package and its signing key
  ansible.builtin.copy:
    src: "{{ item }}"
    dest: "{{ eip_agent_folder }}/{{ item | basename }}"
    owner: root
    group: root
    mode: "0644"
  loop: "{{ eip_agent_files }}"
  register: eip_agent_copy

- name: Report that check mode skips the installation
  ansible.builtin.debug:
    msg: Check mode copies no files, so it does not test the installation of {{ eip_agent_package | basename }}.
  when: ansible_check_mode and eip_agent_copy is changed

- name: Install the package
  when: not (ansible_check_mode and eip_agent_copy is changed)
  block:
    - name: Trust the key that signed the package
      ansible.builtin.rpm_key:
        key: "{{ eip_agent_folder }}/{{ eip_agent_package_key | basename }}"
      when: eip_agent_package_key != '' and ansible_facts['os_family'] != 'Debian'

    - name: Install the package on Debian and Ubuntu
      ansible.builtin.apt:
        deb: "{{ eip_agent_copied }}"
      when: ansible_facts['os_family'] == 'Debian'
      notify: Restart the agent

    # The package module passes disable_gpg_check to dnf or zypper. By default, both reject a file that is not
    # signed with a trusted key.
    - name: Install the package on other distributions
      ansible.builtin.package:
        name: "{{ eip_agent_copied }}"
        state: present
        disable_gpg_check: "{{ true if eip_agent_package_key == '' else omit }}"
      when: ansible_facts['os_family'] != 'Debian'
      notify: Restart the agent
