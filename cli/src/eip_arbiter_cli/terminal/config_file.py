"""The CLI's configuration file."""

from __future__ import annotations

import os
from pathlib import Path

from eip_contract import ini

from eip_arbiter_cli.client.errors import (
    CommandError,
    ExitCode,
)

CONFIG_FILE = Path("~/.config/eip-arbiter/config")
"""The default configuration file. The environment variable EIP_ARBITER_CONFIG overrides it."""
CONFIG_KEYS = ("stack", "region", "profile", "cluster")
"""The settings that are allowed in the configuration file."""


def read_config() -> dict[str, str]:
    """Return the settings in the configuration file, or {} if the file does not exist.

    Raises:
        CommandError: The file is unreadable, has no settings, or has an unknown setting.
    """
    name = os.environ.get("EIP_ARBITER_CONFIG") or CONFIG_FILE
    path = Path(os.path.expanduser(name))  # noqa: PTH111 - `Path` fails for an unknown user
    try:
        settings = ini.read_section(path.read_bytes(), "eip-arbiter").values
    except FileNotFoundError:
        return {}
    except (OSError, ini.IniError) as error:
        raise CommandError(f"Cannot read {path}: {error}", ExitCode.USAGE) from error
    unknown = ", ".join(sorted(set(settings) - set(CONFIG_KEYS)))
    if unknown or not settings:
        problem = f"unknown settings: {unknown}" if unknown else "no settings under [eip-arbiter]"
        message = f"{path} has {problem}. Valid settings: {', '.join(CONFIG_KEYS)}"
        raise CommandError(message, ExitCode.USAGE)
    return settings
