"""Check the model of the protocol, or check that the model allows a cluster's history.

Exit codes: 0 if the check passes, 1 if it fails, 2 if the file is not a history, 3 if Spin produces
no result, and 69 if Spin or gcc is missing.
"""

from __future__ import annotations

import argparse
import os
import sys
from pathlib import Path

from tools.spec.history import HistoryFormatError, parse_history
from tools.spec.model import LONG_CHECKS, SHORT_CHECKS, LeaseCheck, ModelCheck
from tools.spec.spin import MissingToolError, ModelError, require_tools
from tools.spec.validation import validate


def main() -> int:
    """Run the command and return its exit code."""
    parser = argparse.ArgumentParser(prog="python -m tools.spec", description=__doc__)
    parser.add_argument("--history", metavar="FILE", help="check this JSON export (- for stdin)")
    parser.add_argument("--long", action="store_true", help="use larger bounds; takes minutes")
    args = parser.parse_args()
    try:
        require_tools()
        if not args.history:
            return _run_checks(LONG_CHECKS if args.long else SHORT_CHECKS)
        text = sys.stdin.read() if args.history == "-" else Path(args.history).read_text()
        result = validate(parse_history(text))
    except MissingToolError as error:
        print(error, file=sys.stderr)
        return os.EX_UNAVAILABLE
    except ModelError as error:
        print(error, file=sys.stderr)
        return 3
    except (HistoryFormatError, OSError, UnicodeError) as error:
        print(error, file=sys.stderr)
        return 2
    print(result.message)
    return int(not result.allowed)


def _run_checks(checks: tuple[ModelCheck | LeaseCheck, ...]) -> int:
    exit_code = 0
    for check in checks:
        result = check.run()
        effort = f"{result.states:,} states, {result.seconds:.1f} s"
        print(f"{check.name}: {result.violation or 'passed'} ({effort})", flush=True)
        if result.violation:
            exit_code = 1
    return exit_code


if __name__ == "__main__":
    sys.exit(main())
