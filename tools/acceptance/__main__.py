"""The command line of `make acceptance`."""

from __future__ import annotations

import argparse
import functools
import ipaddress
import re
import sys
from collections.abc import Sequence
from typing import Any

from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from tools.acceptance.cleanup import find_resources
from tools.acceptance.errors import AcceptanceError
from tools.acceptance.plan import format_plan
from tools.acceptance.run import Run
from tools.acceptance.runner import ExitStatus, clean_up, run_acceptance_test
from tools.acceptance.sam import Sam
from tools.acceptance.session import RunSession
from tools.acceptance.web_client import find_public_ip

_CONFIG = Config(retries={"mode": "standard", "total_max_attempts": 5})
_S3_CONFIG = Config(
    signature_version="s3v4",
    s3={"addressing_style": "virtual", "us_east_1_regional_endpoint": "regional"},
)
"""The global endpoint of a new bucket redirects for hours, and nodes do not follow redirects."""
_SESSION_SECONDS = 105 * 60
"""How long the credentials must stay valid. This is the longest duration in the plan."""


def parse_arguments(argv: Sequence[str] | None = None) -> argparse.Namespace:
    """Parse and validate the command line."""
    parser = argparse.ArgumentParser(
        prog="python -m tools.acceptance",
        description="Deploy EIP Arbiter and a two-node cluster in your AWS account, check them, "
        "delete everything and print a report. Without --yes, only print the plan and its cost.",
        epilog="Exit status: 0 if all checks passed, 1 if a check did not pass, 2 if the test "
        "could not start, 3 if resources could not be deleted.",
    )
    add = parser.add_argument
    add("--yes", action="store_true", help="create and delete resources, which costs money")
    add("--account", metavar="ID", help="AWS account ID, which must match your credentials")
    add("--region", help="AWS region (default: from your AWS configuration)")
    add("--profile", help="AWS profile")
    add("--name", default="eip-acceptance", help="prefix of stack names (default: %(default)s)")
    add("--permissions-boundary", metavar="ARN", default="", help="boundary for every IAM role")
    add("--kms-key", metavar="ARN", default="", help="customer-managed KMS key for the arbiter")
    add(
        "--client-address",
        type=ipaddress.IPv4Address,
        metavar="IP",
        help="this machine's public IPv4 address (default: from checkip.amazonaws.com)",
    )
    add("--clean-up", action="store_true", help="list leftover resources; delete them with --yes")
    args = parser.parse_args(argv)
    if args.account and not re.fullmatch(r"\d{12}", args.account):
        parser.error("--account must have 12 digits")
    if not re.fullmatch(r"[a-z][a-z0-9-]{0,23}", args.name):
        parser.error("--name must start with a letter and have at most 24 characters: a-z, 0-9, -")
    if args.yes and not args.account:
        parser.error("--yes requires --account, to confirm which account will be changed")
    return args


def connect(session: Any, args: argparse.Namespace) -> Run:
    """Return a run in the account that the session's credentials belong to.

    Raises:
        AcceptanceError: No region is configured, or the account does not match `--account`.
    """
    region = args.region or session.region_name
    if not region:
        raise AcceptanceError("No region is configured. Pass --region or set AWS_DEFAULT_REGION.")

    @functools.cache
    def get_client(service: str) -> Any:
        config = _S3_CONFIG if service == "s3" else _CONFIG
        return session.client(service, region_name=region, config=config)

    caller = get_client("sts").get_caller_identity()
    if args.account and caller["Account"] != args.account:
        raise AcceptanceError(
            f"Your credentials belong to account {caller['Account']} ({caller['Arn']}), "
            f"but --account is {args.account}."
        )
    return Run(
        name=args.name,
        account=caller["Account"],
        region=region,
        client=get_client,
        sam=Sam(region, args.profile),
        permissions_boundary=args.permissions_boundary,
        kms_key=args.kms_key,
    )


def main(argv: Sequence[str] | None = None, session: Any = None) -> ExitStatus:
    """Run the command and return its exit status. `session` replaces the boto3 session."""
    args = parse_arguments(argv)
    if not args.yes and not args.clean_up:
        print(format_plan(args.name), end="")
        return ExitStatus.PASSED
    try:
        session = session or RunSession(args.profile, args.region)
        run = connect(session, args)
        if not args.yes:
            print(f"Found: {', '.join(find_resources(run)) or 'nothing'}")
            print("Nothing was deleted. To delete the run's resources, add --yes and --account.")
            return ExitStatus.PASSED
        if args.clean_up:
            return ExitStatus.PASSED if clean_up(run) else ExitStatus.RESOURCES_REMAIN
        # If the credentials expired before the cleanup, the resources would keep costing money.
        session.require_mfa_lifetime(_SESSION_SECONDS)
        run.client_ip = str(args.client_address or find_public_ip())
        return run_acceptance_test(run)
    except (AcceptanceError, BotoCoreError, ClientError) as error:
        print(f"Error: {error}", file=sys.stderr)
        return ExitStatus.NOT_STARTED


if __name__ == "__main__":
    sys.exit(main())
