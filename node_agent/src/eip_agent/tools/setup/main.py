"""The entry point of `eip-agent setup`."""

from __future__ import annotations

import argparse
import sys
import tempfile

from eip_agent.config import Settings
from eip_agent.system import CommandError
from eip_agent.tools.setup.configuration import OtherNodeError, SetupError
from eip_agent.tools.setup.procedure import EXIT_FAILED, EXIT_RUN_ON_OTHER_NODE, Setup
from eip_agent.tools.status import sanitize


def run_setup(settings: Settings, arguments: argparse.Namespace) -> int:
    """Run `eip-agent setup`, and print any error to standard error.

    Args:
        settings: The agent's settings.
        arguments: The parsed options: `accept_unknown`, `dry_run`, `force`, `leave`, `option`,
            `service`, `shell` and `yes`. `leave` is None without `--leave`, and "" for `--leave`
            without a value.

    Returns:
        0 if the changes were made or none were needed, and otherwise one of the `EXIT_` codes.
    """
    try:
        with tempfile.TemporaryDirectory(prefix="eip-agent-setup-") as temp_dir:
            return Setup(settings, arguments, temp_dir).run()
    except (SetupError, CommandError, KeyboardInterrupt) as error:
        message = str(error) or "Setup was interrupted. To continue, run this command again."
        sys.stderr.writelines(f"{sanitize(line)}\n" for line in message.splitlines())
        return EXIT_RUN_ON_OTHER_NODE if isinstance(error, OtherNodeError) else EXIT_FAILED
