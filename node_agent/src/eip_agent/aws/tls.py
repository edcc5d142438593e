"""Decides which certificates the agent trusts. It always verifies the chain and the host name."""

from __future__ import annotations

import functools
import os
import ssl
from typing import NamedTuple

_UNKNOWN_ISSUER_CODES = (2, 18, 19, 20, 21)
"""OpenSSL's `X509_V_ERR_*` codes for a chain that does not end at a trusted CA."""


class Trust(NamedTuple):
    """The trusted CAs.

    Attributes:
        context: The TLS context for all connections.
        bundle_error: Why the CAs of the setting `ca_bundle` are missing from it, or "".
    """

    context: ssl.SSLContext
    bundle_error: str

    def explain(self, error: ssl.SSLError) -> str:
        """Return the cause and the remediation if a certificate's CA is unknown, or else ""."""
        if getattr(error, "verify_code", None) not in _UNKNOWN_ISSUER_CODES:
            return ""
        advice = self.bundle_error or "if a proxy inspects TLS, set ca_bundle in eip-agent.conf"
        return f"the certificate's CA is not trusted; {advice}"


@functools.lru_cache(maxsize=1)
def load_trust(ca_bundle: str) -> Trust:
    """Return the system's CAs, and those in a PEM file. The path "" stands for AWS_CA_BUNDLE.

    The certificates take 2 MB, so they are loaded once. AWS_CA_BUNDLE can be meant for other
    programs on the node. The file therefore only adds CAs, and if it is unusable, the agent still
    connects to every server that the system trusts.
    """
    ca_bundle = ca_bundle or os.environ.get("AWS_CA_BUNDLE", "")
    context = ssl.create_default_context()
    # Python 3.13 sets this flag. It rejects a CA without `keyUsage`, which the AWS CLI accepts.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    try:
        if ca_bundle:
            context.load_verify_locations(ca_bundle)
    except ssl.SSLError:
        return Trust(context, f"ca_bundle {ca_bundle} is not a PEM file with certificates")
    except OSError as error:
        return Trust(context, f"the agent cannot read ca_bundle {ca_bundle}: {error.strerror}")
    return Trust(context, "")
