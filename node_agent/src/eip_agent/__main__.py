"""The command line: `run` is the service, the other commands are for people."""

from __future__ import annotations

import argparse
import logging
import os
import sys

from eip_agent import __version__, daemon
from eip_agent.aws.client import read_environment_credentials
from eip_agent.config import DEFAULT_PATH, Settings, SettingsError, load_settings
from eip_agent.log import get_journal_prefix
from eip_agent.tools.status import AgentUnavailableError

EX_CONFIG, EX_UNAVAILABLE = 78, 69


def main() -> int:
    """Runs the command line and returns its exit status."""
    parser = argparse.ArgumentParser(prog="eip-agent", description=__doc__.splitlines()[0])
    parser.add_argument("command", choices=["run", "setup", "status", "doctor", "break-glass"])
    parser.add_argument("--version", action="version", version=f"%(prog)s {__version__}")
    parser.add_argument("--config", default=DEFAULT_PATH, help=f"default: {DEFAULT_PATH}")
    parser.add_argument("--json", action="store_true", help="status, doctor, break-glass: as JSON")
    parser.add_argument(
        "--moved", action="store_true", help="break-glass: says that EC2 has moved the routes"
    )
    parser.add_argument("--verbose", action="store_true", help="doctor: also show passed checks")
    setup = parser.add_argument_group("setup")
    setup.add_argument("--yes", action="store_true", help="runs the commands without a question")
    setup.add_argument(
        "--with", dest="service", help="the resource that needs the address, or none"
    )
    olds = ["awseip", "aws-vpc-move-ip", "nothing", ""]
    way = setup.add_mutually_exclusive_group()
    policies = ["freeze", "stop", "off"]
    way.add_argument(
        "--quorum-device",
        nargs="?",
        const="freeze",
        choices=policies,
        help="experimental: use the arbiter as quorum device. Both partitions can have quorum "
        "indefinitely; see man eip-agent (default: freeze)",
    )
    way.add_argument(
        "--leave",
        nargs="?",
        const="",
        choices=olds,
        metavar="TO",
        help=f"one of {', '.join(olds[:3])}; default: what it replaced",
    )
    setup.add_argument(
        "--option",
        action="append",
        default=[],
        type=_pair,
        metavar="NAME=VALUE",
        help="of IPaddr2, or with --leave of the other agent",
    )
    setup.add_argument("--shell", choices=["pcs", "crm"], help="default: pcs if it is installed")
    arguments = parser.parse_args()
    if arguments.command != "run":
        # The cluster's commands are in root's own PATH only, on some distributions.
        os.environ["PATH"] = os.environ.get("PATH", os.defpath) + ":/usr/sbin:/sbin"
    if arguments.command == "doctor":
        return _doctor(arguments)
    try:
        settings = load_settings(arguments.config, os.environ)
    except SettingsError as error:
        lines = f"eip-agent: {error}".splitlines()
        sys.stderr.write("".join(f"{get_journal_prefix(logging.ERROR)}{line}\n" for line in lines))
        return EX_CONFIG
    if arguments.command == "setup":
        return _setup(settings, arguments)
    return daemon.run(settings) if arguments.command == "run" else _show(settings, arguments)


def _pair(text: str) -> tuple[str, str]:
    name, equals, value = text.partition("=")
    if not (name.isidentifier() and equals):
        raise argparse.ArgumentTypeError(f"{text!r} is not NAME=VALUE")
    return name, value


def _doctor(arguments: argparse.Namespace) -> int:
    from eip_agent.tools.doctor.main import run_doctor  # noqa: PLC0415

    return run_doctor(
        arguments.config,
        read_environment_credentials(),
        as_json=arguments.json,
        verbose=arguments.verbose,
    )


def _setup(settings: Settings, arguments: argparse.Namespace) -> int:
    """The doctor has the last word, but the exit status says whether the change was made."""
    from eip_agent.tools.setup.main import (
        QuorumDeviceSetup,  # noqa: PLC0415
        Setup,
        setup,
    )

    status = setup(QuorumDeviceSetup if arguments.quorum_device else Setup, settings, arguments)
    if status == 0 and arguments.leave is None and arguments.quorum_device != "off":
        _doctor(arguments)
    return status


def _show(settings: Settings, arguments: argparse.Namespace) -> int:
    """Prints the page of `status` or `break-glass`, or why there is none."""
    from eip_agent.tools import status as shown  # noqa: PLC0415 - the service needs none of it
    from eip_agent.tools.break_glass import break_glass, moved  # noqa: PLC0415

    try:
        if arguments.command == "status":
            page = shown.status(settings.socket, as_json=arguments.json)
        else:
            page = moved(settings) if arguments.moved else break_glass(settings, arguments.json)
    except AgentUnavailableError as error:
        sys.stderr.write("eip-agent: " + "\n".join(map(shown.sanitize, error.args)) + "\n")
        return EX_UNAVAILABLE
    sys.stdout.write(f"{page}\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
