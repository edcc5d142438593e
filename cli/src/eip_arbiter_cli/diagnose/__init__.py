"""Only diagnoses: `list`, `status`, `history` and `doctor`, which change nothing.

Start with `commands`, which has the options. `fleet_doctor` checks many clusters at once, and
`network` has the checks of the VPC, which `join` runs too.
"""
