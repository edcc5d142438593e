"""Only diagnoses: `eip-agent doctor`, which changes nothing.

Start with `command`, which checks the daemon and AWS, and prints the findings. `pacemaker_checks`
and `replacement_checks` check the cluster. A failure must also reach the status, for example via
`eip_agent.rules.risks`.
"""
