"""Tests that a group counts as failed if a later member has failed and remains stopped."""

from __future__ import annotations

import pytest
from eip_agent.pacemaker.crm_mon import parse_crm_mon

PARTIALLY_STARTED_GROUP = """<pacemaker-result>
<nodes><node name="n1" id="1" online="true" type="member"/></nodes>
<resources><group id="web">
<resource id="eip" role="Started" active="true"><node name="n1" id="1"/></resource>
<resource id="later" role="Stopped" active="false"/>
</group></resources>
<failures><failure op_key="later_monitor_10000" node="n1"/></failures></pacemaker-result>"""


@pytest.mark.parametrize("watched", [("eip",), ("eip", "later")], ids=["service", "address"])
def test_group_is_failed_if_later_member_failed(watched: tuple[str, ...]) -> None:
    assert parse_crm_mon(PARTIALLY_STARTED_GROUP, "n1", watched).resources.failed_groups == {"web"}
