"""Every documented name of a release still exists, so that users' programs keep working.

Never edit a file in `releases/names/`. To remove a name on purpose, add it to `REMOVED`, and put
the upgrade step into the changelog.
"""

import json
from pathlib import Path

import pytest

from tests import ROOT
from tests.support.public_names import list_public_names

RELEASES = sorted(Path(__file__).with_name("releases").glob("names/*.json"))
REMOVED = set()


@pytest.mark.parametrize("path", RELEASES, ids=lambda path: path.stem)
def test_no_documented_name_has_disappeared(path):
    assert set(json.loads(path.read_text())) - set(list_public_names(ROOT)) - REMOVED == set()


def test_oldest_list_has_every_kind_of_name():
    names = json.loads(RELEASES[0].with_name("0.9.0.json").read_text())
    assert set(names) >= {
        "command: eip-arbiter switchover",
        "eip-arbiter: --json",
        "eip-arbiter join: --node",
        "eip-arbiter switchover: --to",
        "shared option: -y",
        "eip-arbiter exit codes: 7",
        "eip-agent setup: --leave",
        "eip-agent exit codes: 75",
        "Agent settings: function_url",
        "CLI settings: profile",
        "Stack parameters: NotifyEmail",
        "Stack outputs: ApiFunction",
        "Tags: eip-arbiter:cluster",
        "CloudWatch metrics: AtRisk",
        "terraform/cluster variable: overlay_ips",
        "Ansible variable: eip_agent_state",
        "environment variable: EIP_ARBITER_STACK",
        "API action: failover",
        "request.schema.json: wait_seconds",
        "problem-opened.schema.json: severity",
        "sample of status: .addresses[].active_node",
        "key of a response: next_token",
    }
