"""The agent recognizes a CIB that Pacemaker's real tools have filtered for the agent's user."""

from __future__ import annotations

import pytest
from eip_agent.cluster import ClusterError
from eip_agent.pacemaker import acls

from tests.support.agent.cibs import cib, primitive
from tests.support.agent.offline_cluster import OfflineCluster


@pytest.fixture(autouse=True)
def _act_as_agent(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CIB_user", "eip-agent")
    monkeypatch.setattr(acls, "read_identity", lambda: ("eip-agent", {"haclient"}))


def load(
    cluster: OfflineCluster, rules: str, user: str = "eip-agent", enabled: str = "true"
) -> None:
    """Give a user the rules, which alternate between a kind and an XPath."""
    words = rules.split()
    permissions = "".join(
        f'<acl_permission id="p{number}" kind="{kind}" xpath="{xpath}"/>'
        for number, (kind, xpath) in enumerate(zip(words[::2], words[1::2], strict=True))
    )
    section = (
        f"<acls><acl_role id='r'>{permissions}</acl_role>"
        f"<acl_target id='{user}'><role id='r'/></acl_target></acls></configuration>"
    )
    text = cib(primitive("eip") + primitive("app"), options=f"enable-acl={enabled}")
    cluster.load(text.replace("</configuration>", section))


@pytest.mark.parametrize(
    ("rules", "user"),
    [
        ("read /cib", "someone-else"),
        ("read /cib/status", "eip-agent"),
        ("read /cib/configuration read /cib/status", "eip-agent"),
        ("read /cib deny //constraints", "eip-agent"),
        ("read /cib deny //primitive[@id='app']", "eip-agent"),
        ("read /cib deny //lrm", "eip-agent"),
        ("read /cib deny //lrm deny //acls", "eip-agent"),
    ],
)
def test_hidden_cib_is_a_denial_with_the_command_that_grants_access(
    cluster: OfflineCluster, rules: str, user: str
) -> None:
    load(cluster, rules, user)
    with pytest.raises(ClusterError) as caught:
        cluster.read("eip")
    assert caught.value.is_denied
    assert str(caught.value).endswith(acls.GRANT_COMMAND)


@pytest.mark.parametrize(
    ("rules", "enabled"),
    [
        ("read /cib", "true"),
        ("read /cib deny //nvpair[@name='passwd']", "true"),
        ("deny //lrm", "false"),
    ],
)
def test_cib_is_used_if_acls_hide_at_most_individual_values(
    cluster: OfflineCluster, rules: str, enabled: str
) -> None:
    load(cluster, rules, enabled=enabled)
    assert cluster.read_service().active_on == ("n1",)
