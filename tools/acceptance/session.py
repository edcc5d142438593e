"""The AWS session of a run, whose credentials must outlast the cleanup."""

from __future__ import annotations

import shlex
from typing import Any

from botocore.utils import JSONFileCache

from tools.credentials import CredentialsError, Session

_REFRESH_MARGIN_SECONDS = 600
"""botocore stops using temporary credentials this long before they expire."""


class RunSession(Session):
    """The CLI's session, with a check of how long its credentials last."""

    def require_mfa_lifetime(self, seconds: int) -> None:
        """Raise `CredentialsError` if an MFA session, which cannot be renewed, ends too soon."""
        seconds += _REFRESH_MARGIN_SECONDS
        for name in self._mfa_profiles:
            credentials: Any = Session(name, self.region_name).get_credentials()
            with self._explain_errors():
                credentials.get_frozen_credentials()
            if credentials.refresh_needed(seconds):
                hours = seconds // 3600 + 1
                raise CredentialsError(
                    problem=f"The MFA session of {name} ends within {seconds // 60} minutes",
                    remediation=f"The role must allow sessions of {hours} hours. Delete the old "
                    f"session from {JSONFileCache.CACHE_DIR}. Run: aws configure set "
                    f"duration_seconds {hours * 3600} --profile {shlex.quote(name)}",
                )
