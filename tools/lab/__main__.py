"""Run EIP Arbiter on this machine, with an AWS emulator in place of an AWS account."""

from __future__ import annotations

import argparse
import dataclasses
import signal
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from tools.lab.cluster import sandbox
from tools.lab.cluster.protocol import ClusterError
from tools.lab.demo import session
from tools.lab.emulator.connectivity import LAYOUTS
from tools.lab.emulator.server import PortError
from tools.lab.scenarios import (
    failover,
    layouts,
    merge,
    on_call,
    onboarding,
    outages,
    peers,
    production,
    switchover,
)
from tools.lab.scenarios.results import (
    Result,
    align_columns,
    format_measurements,
    format_verdict,
    write_json,
)
from tools.lab.scenarios.runner import Options, Suite
from tools.lab.timeline import Verbosity

SUITES: dict[str, Suite[Any]] = {
    "failover": failover.SUITE,
    "production": production.SUITE,
    "switchover": switchover.SUITE,
    "merge": merge.SUITE,
    "onboarding": onboarding.SUITE,
    "peers": peers.SUITE,
    "outages": outages.SUITE,
    "layouts": layouts.SUITE,
    "on-call": on_call.SUITE,
}
_MAX_PORT = 65535


class UsageError(Exception):
    """The command cannot run with these arguments or on this machine."""


def _run_demo(args: argparse.Namespace) -> list[Result]:
    if args.serve:
        session.serve(args.port, args.aws_port)
        return []
    names = _select("scenario", args.scenarios, session.SCENARIOS)
    results = session.show_scenarios(names, args.verbosity, args.aws_port)
    if args.json:
        write_json(args.json, "demo", results)
    return results


def _run_suite(args: argparse.Namespace) -> list[Result]:
    if args.list:
        for name in [args.suite] if args.suite else SUITES:
            print(f"{name} (variants: {', '.join(SUITES[name].variants)})")
            rows = [["", scenario.name, scenario.title] for scenario in SUITES[name].scenarios]
            print(align_columns(rows))
        return []
    if not args.suite:
        raise UsageError(f"specify --list or a suite: {', '.join(SUITES)}")
    suite = SUITES[args.suite]
    names = _select("scenario", args.scenarios, list(suite.by_name))
    variants = _select("variant", args.variants, suite.variants)
    options = Options(**{key: getattr(args, key) for key in dataclasses.asdict(Options())})
    if missing := sandbox.find_missing_requirements():
        raise UsageError(f"cannot start a real cluster; missing: {', '.join(missing)}")
    sandbox.ensure_inside()
    print("Pacemaker and Corosync are real. AWS is emulated, so times exclude its latency.")
    results: list[Result] = []
    try:
        for variant in variants:
            results.extend(suite.run_variant(variant, names, options))
    finally:  # A suite can take hours, so an interrupted run still reports its results.
        suite.compare(results)
        print(f"\n{format_measurements(results)}\n\n{format_verdict(results)}")
        if args.json:
            write_json(args.json, args.suite, results)
    if not results:
        raise UsageError("the selected variants support none of the selected scenarios")
    return results


def _select(kind: str, selected: list[str] | None, available: Sequence[str]) -> Sequence[str]:
    """Return the selected names, or all available names if none are selected."""
    for name in selected or ():
        if name not in available:
            raise UsageError(f"unknown {kind} {name}; choose from {', '.join(available)}")
    return selected or available


def _parse_output_file(text: str) -> Path:
    """Check that the file is writable now, so that a long run cannot fail at its end."""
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
    demo = commands.add_parser("demo", help="show failovers on a simulated cluster")
    run = commands.add_parser("run", help="run a suite of scenarios on real clusters (needs root)")
    for command, handler in ((demo, _run_demo), (run, _run_suite)):
        add = command.add_argument
        add("--scenarios", nargs="+", metavar="NAME", help="run only these scenarios")
        add("--json", type=_parse_output_file, metavar="FILE", help="write the results to a file")
        add(
            "--verbose",
            dest="verbosity",
            action="store_const",
            const=Verbosity.VERBOSE,
            help="also show the nodes' reports and the arbiter's decisions",
        )
        command.set_defaults(handler=handler, verbosity=Verbosity.NORMAL)

    add = demo.add_argument
    add("--serve", action="store_true", help="operate the cluster yourself, in a browser")
    add("--port", type=_parse_port, default=0, help="dashboard port (default: any free port)")
    add("--aws-port", type=_parse_port, default=0, help="AWS API port (default: any free port)")

    add, default = run.add_argument, " (default: %(default)s)"
    add("suite", nargs="?", choices=SUITES)
    add("--list", action="store_true", help="list the scenarios and variants")
    add("--variants", nargs="+", metavar="NAME", help="use only these cluster configurations")
    add("--runs", type=int, help="number of runs of each scenario" + default)
    add("--token-ms", type=int, help="Corosync token timeout" + default)
    add("--layout", choices=LAYOUTS, help="network layout in the failover suite" + default)
    add("--new-address-seconds", type=float, help="EC2's delay in replacing a public IP" + default)
    add("--reconcile-seconds", type=float, help="reconciler period in the on-call suite" + default)
    add("--log-dir", type=Path, help="folder for the logs of failed scenarios" + default)
    run.set_defaults(**dataclasses.asdict(Options()))
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    """Run a command. Return 0 on success, 1 if a scenario failed, or 2 if it could not run."""
    parser = _build_parser()
    args = parser.parse_args(arguments)
    try:
        return 0 if all(result.ok for result in args.handler(args)) else 1
    except (UsageError, PortError, ClusterError) as error:
        print(f"{parser.prog} {args.command}: {error}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        print("\nStopped. The cluster has been removed.", file=sys.stderr)
        return 0 if getattr(args, "serve", False) else 128 + signal.SIGINT


if __name__ == "__main__":
    # Clean up after both signals. A background job would otherwise ignore SIGINT.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    sys.exit(main())
