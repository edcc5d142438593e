"""Run EIP Arbiter on this machine, with an AWS emulator in place of an AWS account."""

from __future__ import annotations

import argparse
import signal
import sys
from collections.abc import Sequence
from pathlib import Path

from tools.lab.cluster.protocol import ClusterError
from tools.lab.demo import session
from tools.lab.demo.results import Result, write_json
from tools.lab.demo.scenarios import SCENARIOS
from tools.lab.emulator.server import PortError
from tools.lab.timeline import Verbosity
from tools.real_demo import launcher

_MAX_PORT = 65535


class UsageError(Exception):
    """The command cannot run with these arguments."""


def _run_demo(args: argparse.Namespace) -> list[Result]:
    if args.serve:
        session.serve(args.port, args.aws_port)
        return []
    names = args.scenarios or list(SCENARIOS)
    for name in names:
        if name not in SCENARIOS:
            raise UsageError(f"unknown scenario {name}; choose from {', '.join(SCENARIOS)}")
    results = session.show_scenarios(names, args.verbosity, args.aws_port)
    if args.json:
        write_json(args.json, results)
    return results


def _parse_output_file(text: str) -> Path:
    """Check that the file is writable now, so that the demo cannot fail at its end."""
    path = Path(text)
    try:
        path.open("a").close()
    except OSError as error:
        raise argparse.ArgumentTypeError(f"cannot write {text}: {error.strerror}") from error
    return path


def _parse_port(text: str) -> int:
    if not text.isdecimal() or int(text) > _MAX_PORT:
        raise argparse.ArgumentTypeError(f"{text} is not a port number")
    return int(text)


def _build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tools.lab", description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    demo = commands.add_parser("demo", help="show failovers on a simulated or a real cluster")
    add = demo.add_argument
    add("--scenarios", nargs="+", metavar="NAME", help="run only these scenarios")
    add("--json", type=_parse_output_file, metavar="FILE", help="write the results to a file")
    add(
        "--verbose",
        dest="verbosity",
        action="store_const",
        const=Verbosity.VERBOSE,
        default=Verbosity.NORMAL,
        help="also show the nodes' reports and the arbiter's decisions",
    )
    add("--serve", action="store_true", help="operate the cluster yourself, in a browser")
    add("--real", action="store_true", help="operate a real Pacemaker cluster (needs root)")
    add(
        "--variant",
        metavar="NAME",
        help=f"the kind of cluster for --real (default: {launcher.DEFAULT_VARIANT})",
    )
    add("--port", type=_parse_port, default=0, help="dashboard port (default: any free port)")
    add("--aws-port", type=_parse_port, default=0, help="AWS API port (default: any free port)")
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    """Run a command. Return 0 on success, 1 if a scenario failed, or 2 if it could not run."""
    parser = _build_parser()
    args = parser.parse_args(arguments)
    if args.real and (args.serve or args.scenarios or args.json or args.port or args.aws_port):
        parser.error("--real can only be combined with --variant")
    if args.variant and not args.real:
        parser.error("--variant needs --real")
    try:
        if args.real:
            return launcher.run(args.variant or launcher.DEFAULT_VARIANT)
        return 0 if all(result.ok for result in _run_demo(args)) else 1
    except (UsageError, PortError, ClusterError) as error:
        print(f"{parser.prog} {args.command}: {error}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        print("\nStopped. The cluster has been removed.", file=sys.stderr)
        return 0 if args.serve else 128 + signal.SIGINT


if __name__ == "__main__":
    # Clean up after both signals. A background job would otherwise ignore SIGINT.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    sys.exit(main())
