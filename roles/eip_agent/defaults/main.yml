---
# README.md describes these variables.
eip_agent_stack: eip-arbiter
eip_agent_region: ""
eip_agent_settings: {}
eip_agent_downgrade: false
eip_agent_allow_dummy: false
eip_agent_allow_no_failover: false
eip_agent_no_restore: false
eip_agent_guard: false
eip_agent_guard_users: []
