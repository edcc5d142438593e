"""Tests the errors for failed commands and for CIBs that ACLs partly hide."""

from __future__ import annotations

import pytest
from eip_agent.pacemaker.cib import Cib
from eip_agent.pacemaker.forecast.placement import build_unknown_placements
from eip_agent.system import CommandError

from tests.support.agent.cibs import cib
from tests.support.agent.offline_cluster import EIP, OfflineCluster


def test_failed_command_raises_error_with_its_output(cluster: OfflineCluster) -> None:
    cluster.commands.install("cibadmin", "echo 'Call failed (-13): Permission denied' >&2; exit 4")
    settings = cluster.settings("n2", ("eip", "web"))
    reason = r"^cibadmin: exit status 4: Call failed \(-13\): Permission denied$"
    with pytest.raises(CommandError, match=reason):
        Cib.copy_live(settings, str(cluster.scratch))


def test_missing_command_raises_error(cluster: OfflineCluster) -> None:
    cluster.commands.hide("cibadmin")
    settings = cluster.settings("n2", ("eip",))
    with pytest.raises(CommandError, match=r"^cibadmin: cannot be run: No such file or directory$"):
        Cib.copy_live(settings, str(cluster.scratch))


def test_cib_with_hidden_root_attributes_is_rejected(cluster: OfflineCluster) -> None:
    """ACLs can allow access to every section, but not to the `cib` element itself."""
    complete_cib = cib(EIP)
    attributes = complete_cib[len("<cib") : complete_cib.index(">")]
    with pytest.raises(CommandError, match=r"^the CIB is incomplete: ACLs hide the attributes"):
        cluster.predict(complete_cib, hidden=attributes)


def test_cib_with_hidden_section_is_rejected(cluster: OfflineCluster) -> None:
    with pytest.raises(CommandError, match=r"^the CIB is incomplete: ACLs hide constraints$"):
        cluster.predict(cib(EIP), hidden="<constraints></constraints>")


def test_reason_is_sanitized_and_truncated_for_reports() -> None:
    reason = build_unknown_placements(["eip"], OSError("\x1b" + "x" * 500))["eip"].reason
    assert reason.startswith("?xxx")
    assert len(reason) == 120
