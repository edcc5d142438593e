name: Bug report
description: Report incorrect behavior of the arbiter, the agent or the CLI.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        Do not report a vulnerability here; follow SECURITY.md instead.
        Before you paste output, remove any account IDs and IP addresses that you want to keep private.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the steps to reproduce the problem, and the time in UTC.
    validations:
      required: true
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: >-
        The output of `eip-arbiter --version`, `eip-agent --version` and `pacemakerd --version`,
        and the Linux distribution of the nodes.
      render: text
    validations:
      required: true
  - type: textarea
    id: arbiter-doctor
    attributes:
      label: Output of `eip-arbiter doctor CLUSTER`
      render: text
  - type: textarea
    id: agent-doctor
    attributes:
      label: Output of `sudo eip-agent doctor` on each node
      render: text
  - type: textarea
    id: logs
    attributes:
      label: History and logs
      description: >-
        If the IP moved unexpectedly or failed to move, add the output of
        `eip-arbiter history CLUSTER` and `journalctl -u eip-agent` for that time.
      render: text
