"""The operator tools, which are subcommands of `eip-agent`. `eip-agent --help` lists them.

`eip_agent.__main__` defines their options and imports a tool only to run it. The daemon never
imports this package.
"""
