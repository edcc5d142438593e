"""The `eip-agent` command line.

`run` starts the daemon. The other subcommands are operator tools, which live in `eip_agent.tools`.

To add a subcommand, write an `_add_<name>_command` function and a `_run_<name>` handler, call the
first from `build_parser`, and describe the subcommand in `node_agent/man/eip-agent.8`.
"""

# Each handler imports its own tool, so that the daemon does not keep the tools in memory.
# ruff: noqa: PLC0415

from __future__ import annotations

import argparse
import logging
import os
import sys
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Callable

from eip_agent import __version__, daemon
from eip_agent.aws.client import read_environment_credentials
from eip_agent.config import DEFAULT_PATH, SettingsError, load_settings
from eip_agent.log import get_journal_prefix

if TYPE_CHECKING:
    Subparsers = argparse._SubParsersAction[argparse.ArgumentParser]  # noqa: SLF001

# A handler runs one subcommand and returns its exit status.
Handler = Callable[[argparse.Namespace], int]

# With a fixed width, argparse does not import `shutil` to read the terminal's size. That module
# loads three compression libraries, which would add about 0.5 MB to the daemon's memory.
_HELP_FORMATTER = partial(argparse.RawDescriptionHelpFormatter, width=80)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the subcommand in `argv`, which defaults to `sys.argv[1:]`, and return its exit status.

    Raises:
        SystemExit: With status 2 after a usage error, or 0 after `--help` or `--version`.
    """
    arguments = build_parser().parse_args(argv)
    if arguments.command != "run":
        # Pacemaker's and Corosync's tools are in sbin, which may be only on root's PATH.
        os.environ["PATH"] = os.environ.get("PATH", os.defpath) + ":/usr/sbin:/sbin"
    handler: Handler = arguments.handler
    try:
        return handler(arguments)
    except SettingsError as error:
        for line in f"eip-agent: {error}".splitlines():
            sys.stderr.write(f"{get_journal_prefix(logging.ERROR)}{line}\n")
        return os.EX_CONFIG


def build_parser() -> argparse.ArgumentParser:
    """Return the parser for `eip-agent` and all its subcommands."""
    parser = argparse.ArgumentParser(
        prog="eip-agent",
        description="Run and manage the EIP Arbiter node agent. EIP Arbiter keeps a floating IP\n"
        "on the active node of a Pacemaker cluster on AWS.",
        epilog="Run 'eip-agent COMMAND --help' for a command's options. See also eip-agent(8).",
        allow_abbrev=False,
        formatter_class=_HELP_FORMATTER,
    )
    parser.add_argument("--version", action="version", version=f"%(prog)s {__version__}")
    commands = parser.add_subparsers(
        title="commands", dest="command", metavar="COMMAND", required=True
    )
    _add_run_command(commands)
    _add_setup_command(commands)
    _add_status_command(commands)
    _add_doctor_command(commands)
    _add_break_glass_command(commands)
    _add_stop_duplicates_command(commands)
    return parser


def _add_run_command(commands: Subparsers) -> None:
    parser = _add_command(
        commands,
        "run",
        summary="run the agent in the foreground",
        description=(
            "Run the agent in the foreground until it receives SIGTERM or SIGINT. The agent\n"
            "reports this node's state to the arbiter and serves the OCF resource agent.\n"
            "Normally, eip-agent.service runs this command. Resources keep running while\n"
            "the agent restarts."
        ),
        examples=[f"eip-agent run --config {DEFAULT_PATH}"],
    )
    parser.set_defaults(handler=_run_daemon)


def _run_daemon(arguments: argparse.Namespace) -> int:
    settings = load_settings(arguments.config, os.environ)
    return daemon.run(settings)


def _add_setup_command(commands: Subparsers) -> None:
    parser = _add_command(
        commands,
        "setup",
        summary="configure the cluster to use the arbiter, or undo that",
        description=(
            "Create the Pacemaker resources listed in the configuration file, or convert\n"
            "existing awseip, aws-vpc-move-ip or ocf:heartbeat:eip resources with those\n"
            "names. Setup shows its commands and asks for confirmation before it changes\n"
            "anything. It does not stop or move running services.\n\n"
            "Run setup as root on the active node. If it is interrupted, run it again."
        ),
        examples=[
            "eip-agent setup --with web",
            "eip-agent setup --yes --option nic=lo",
            "eip-agent setup --leave awseip",
        ],
    )
    parser.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    parser.add_argument("--dry-run", action="store_true", help="simulate, but change nothing")
    parser.add_argument(
        "--accept-unknown", action="store_true", help="continue if the simulation is inconclusive"
    )
    parser.add_argument(
        "--force",
        action="store_true",
        help="continue even if a safety check predicts harm at a later failover; "
        "--yes does not imply this",
    )
    parser.add_argument(
        "--option",
        action="append",
        default=[],
        type=_parse_name_value,
        metavar="NAME=VALUE",
        help="set a parameter of an overlay IP's IPaddr2 resource or, with --leave, of the "
        "resource agent that takes over; can be repeated",
    )
    parser.add_argument(
        "--shell",
        choices=["pcs", "crm"],
        help="use this cluster shell (default: pcs if it is installed, otherwise crm)",
    )
    _add_setup_modes(parser)
    parser.set_defaults(handler=_run_setup)


def _add_setup_modes(parser: argparse.ArgumentParser) -> None:
    """Add the mutually exclusive `setup` options `--with` and `--leave`."""
    modes = parser.add_mutually_exclusive_group()
    modes.add_argument(
        "--with",
        dest="service",
        metavar="RESOURCE",
        help="keep a new floating IP on the same node as this Pacemaker resource or group; "
        "specify 'none' for a standalone IP",
    )
    # `arguments.leave` is None without the option, and "" if the option has no value.
    modes.add_argument(
        "--leave",
        nargs="?",
        const="",
        choices=["awseip", "aws-vpc-move-ip", "nothing", ""],
        metavar="TO",
        help="stop using the arbiter, and disable the agent on this node. TO is the resource agent "
        "that takes over the floating IP: 'awseip', 'aws-vpc-move-ip' or 'nothing' (default: the "
        "resource agent that setup replaced). Run this on the active node first, then on each "
        "other node.",
    )


def _run_setup(arguments: argparse.Namespace) -> int:
    from eip_agent.tools.doctor.main import run_doctor
    from eip_agent.tools.setup.main import run_setup

    settings = load_settings(arguments.config, os.environ)
    exit_status = run_setup(settings, arguments)
    # `leave` is None only if `--leave` was not given; `--leave` without a value yields "".
    if exit_status == os.EX_OK and arguments.leave is None and not arguments.dry_run:
        # Run `eip-agent doctor` for information only. Its result does not affect the exit status.
        run_doctor(arguments.config, read_environment_credentials(), as_json=False, verbose=False)
    return exit_status


def _add_status_command(commands: Subparsers) -> None:
    parser = _add_command(
        commands,
        "status",
        summary="show the status of the running agent",
        description=(
            "Show the problems that the running agent has detected, its view of the cluster,\n"
            "its last report, and the active node of each floating IP.\n\n"
            "The exit status is 0 even if there are problems, and 69 if the agent does not\n"
            "respond."
        ),
        examples=["eip-agent status", "eip-agent status --json"],
    )
    parser.add_argument("--json", action="store_true", help="print the full status as JSON")
    parser.set_defaults(handler=_run_status)


def _run_status(arguments: argparse.Namespace) -> int:
    from eip_agent.tools.status import run_status

    settings = load_settings(arguments.config, os.environ)
    return run_status(settings.socket, as_json=arguments.json)


def _add_doctor_command(commands: Subparsers) -> None:
    parser = _add_command(
        commands,
        "doctor",
        summary="check whether a failover would work now",
        description=(
            "Check the agent, Corosync, Pacemaker and this node's access to AWS, and print a\n"
            "remediation for each problem. This command changes nothing. Run it on each node,\n"
            "as root or as a member of the haclient group.\n\n"
            "The exit status is 0 if there are no problems, 1 if a check failed, and 2 if\n"
            "there are only warnings."
        ),
        examples=["eip-agent doctor", "eip-agent doctor --verbose"],
    )
    parser.add_argument("--json", action="store_true", help="print all findings as JSON")
    parser.add_argument("--verbose", action="store_true", help="also show the checks that passed")
    parser.set_defaults(handler=_run_doctor)


def _run_doctor(arguments: argparse.Namespace) -> int:
    from eip_agent.tools.doctor.main import run_doctor

    # The doctor loads the configuration itself, so that it can report an invalid file and continue.
    return run_doctor(
        arguments.config,
        read_environment_credentials(),
        as_json=arguments.json,
        verbose=arguments.verbose,
    )


def _add_break_glass_command(commands: Subparsers) -> None:
    parser = _add_command(
        commands,
        "break-glass",
        summary="print the commands for a manual failover to this node",
        description=(
            "Print the Pacemaker and AWS CLI commands that move each floating IP to this\n"
            "node, without running them. Use this command when the arbiter is unavailable.\n"
            "It reads the agent's cache on disk, so it needs neither AWS nor a running agent.\n"
            "Run it as root on the node that should take over."
        ),
        examples=["eip-agent break-glass", "eip-agent break-glass --moved"],
    )
    modes = parser.add_mutually_exclusive_group()
    modes.add_argument("--json", action="store_true", help="print the commands as JSON")
    modes.add_argument(
        "--moved",
        nargs="*",
        metavar="RESOURCE",
        help="confirm to the running agent that you have moved the IPs of these resources (by "
        "default, all) to this node, and wait until the resources have started",
    )
    parser.set_defaults(handler=_run_break_glass)


def _run_break_glass(arguments: argparse.Namespace) -> int:
    from eip_agent.tools.break_glass import confirm_moved, run_break_glass

    settings = load_settings(arguments.config, os.environ)
    if arguments.moved is not None:
        return confirm_moved(settings, arguments.moved or settings.resources)
    return run_break_glass(settings, as_json=arguments.json)


def _add_stop_duplicates_command(commands: Subparsers) -> None:
    parser = _add_command(
        commands,
        "stop-duplicates",
        summary="stop a service here that is also active on another node",
        description=(
            "Stop this node's instances of a service that is active on multiple nodes. The\n"
            "service keeps running on the node that has the floating IP. Run this command as\n"
            "root on every other node. It needs neither AWS nor a running agent."
        ),
        examples=["eip-agent stop-duplicates eip --keep n2"],
    )
    parser.add_argument("resource", metavar="RESOURCE", help="the floating IP's resource")
    parser.add_argument(
        "--keep", required=True, metavar="NODE", help="keep the service on NODE, which has the IP"
    )
    parser.set_defaults(handler=_run_stop_duplicates)


def _run_stop_duplicates(arguments: argparse.Namespace) -> int:
    from eip_agent.tools.stop_duplicates import run_stop_duplicates

    settings = load_settings(arguments.config, os.environ)
    return run_stop_duplicates(settings, arguments.resource, arguments.keep)


def _add_command(
    commands: Subparsers, name: str, *, summary: str, description: str, examples: Sequence[str]
) -> argparse.ArgumentParser:
    """Add a subcommand with the common `--config` option, and return its parser.

    Args:
        commands: The main parser's subcommands.
        name: The subcommand's name.
        summary: Its line in `eip-agent --help`, starting with a verb.
        description: The introduction of its own help. Wrap the text at 80 columns.
        examples: Complete command lines for the end of its help.
    """
    parser = commands.add_parser(
        name,
        help=summary,
        description=description,
        epilog="examples:\n" + "\n".join(f"  {example}" for example in examples),
        # With abbreviations, `setup --l --y` would mean `setup --leave --yes`, which changes the
        # cluster without confirmation.
        allow_abbrev=False,
        formatter_class=_HELP_FORMATTER,
    )
    parser.add_argument(
        "--config",
        default=DEFAULT_PATH,
        metavar="FILE",
        help="read this configuration file (default: %(default)s)",
    )
    return parser


def _parse_name_value(text: str) -> tuple[str, str]:
    """Split a `NAME=VALUE` argument at its first equals sign."""
    name, separator, value = text.partition("=")
    if not name.isidentifier() or not separator:
        raise argparse.ArgumentTypeError(f"expected NAME=VALUE, got {text!r}")
    return name, value


if __name__ == "__main__":
    sys.exit(main())
