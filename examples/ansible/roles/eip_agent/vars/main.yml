---
eip_agent_from_file: "{{ eip_agent_package is search('[.](deb|rpm)$') }}"
eip_agent_folder: /var/cache/eip-agent
eip_agent_copied: "{{ eip_agent_folder }}/{{ eip_agent_package | basename }}"
eip_agent_files: "{{ ([eip_agent_package] if eip_agent_from_file else []) + ([eip_agent_package_key] | select) }}"
eip_agent_alert: /usr/lib/eip-agent/eip-agent-alert

# Only in check mode does the role come this far without the agent.
eip_agent_only_planned: "{{ ansible_check_mode and not eip_agent_program.stat.exists }}"

# The hosts of this cluster on which this run has set up the agent. With `serial`, the last batch knows
# those of the batches before. One of the batch speaks for the cluster.
eip_agent_ready: >-
  {{ ansible_play_hosts_all | map('extract', hostvars) | selectattr('eip_agent_runs_for', 'defined')
  | selectattr('eip_agent_runs_for', 'equalto', eip_agent_cluster_id) | map(attribute='inventory_hostname') }}
eip_agent_speaker: "{{ ansible_play_batch | select('in', eip_agent_ready) | first }}"

# What Pacemaker has. Fencing devices and other addresses are no service.
eip_agent_xpaths:
  nodes: //nodes/node[not(@type='remote')]
  alert: //alert[@path='{{ eip_agent_alert }}']
  resources: //resources
  others: //resources//primitive[not(@class='stonith') and not(@provider='eip-arbiter')]
  members: //group[@id='{{ eip_agent_group }}']/primitive
eip_agent_cib: "{{ dict(eip_agent_xpaths | zip(eip_agent_found.results | map(attribute='stdout'))) }}"
eip_agent_nodes: "{{ eip_agent_cib.nodes | regex_findall(' uname=\"([^\"]+)\"') }}"
eip_agent_others: "{{ eip_agent_cib.others | regex_findall(eip_agent_primitive) }}"
eip_agent_members: "{{ eip_agent_cib.members | regex_findall(eip_agent_primitive) }}"
eip_agent_primitive: <primitive (?:[^>]* )?id="([^"]+)"
eip_agent_missing: "{{ eip_agent_resources | reject('in', eip_agent_cib.resources | regex_findall(' id=\"([^\"]+)\"')) }}"
eip_agent_complete: "{{ eip_agent_nodes | length <= eip_agent_ready | length }}"

# What creates the alert and a resource, by the cluster's command. In a group, the address comes first, so
# that the service starts where the address is. `crm` commits both steps together.
eip_agent_commands:
  pcs:
    alert: pcs alert create id=eip-agent path={{ eip_agent_alert }}
    resource: >-
      pcs resource create NAME ocf:eip-arbiter:eip op start timeout=60s monitor interval=10s
      meta multiple-active=block
      {%- if eip_agent_members %} --group {{ eip_agent_group }} --before {{ eip_agent_members[0] }}{% endif %}
    input: ""
  crm:
    alert: crm configure alert eip-agent {{ eip_agent_alert }}
    resource: crm
    input: |
      configure
      primitive NAME ocf:eip-arbiter:eip op start timeout=60s interval=0 op monitor interval=10s meta multiple-active=block
      {% if eip_agent_members %}modgroup {{ eip_agent_group }} add NAME before {{ eip_agent_members[0] }}{% endif %}

      commit
