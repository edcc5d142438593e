"""The operator tools: `status`, `doctor`, `setup` and `break-glass`.

`eip_agent.__main__` defines their options and imports a tool only to run it. The daemon never
imports this package.
"""
