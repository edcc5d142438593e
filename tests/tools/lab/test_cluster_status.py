"""Tests the lab's parser for `crm_mon` output."""

from __future__ import annotations

from tools.lab.cluster.status import parse_crm_mon

NOT_RUNNING = """<pacemaker-result api-version="2.25" request="crm_mon -1 --output-as=xml">
  <status code="102" message="Not connected"><errors><error>refused</error></errors></status>
</pacemaker-result>"""


def build_status(build_resource: str, n2_online: str = "true", n2_expected: str = "true") -> str:
    return f"""<pacemaker-result api-version="2.25">
  <summary><current_dc present="true" name="n1" id="1" with_quorum="true"/></summary>
  <nodes>
    <node name="n1" online="true" standby="false" unclean="false" expected_up="true" is_dc="true"/>
    <node name="n2" online="{n2_online}" standby="false" unclean="false"
      expected_up="{n2_expected}" is_dc="false"/>
  </nodes>
  <resources>{build_resource}</resources>
  <failures><failure op_key="eip_start_0" node="n2" exitstatus="error" exitreason="n1 holds it"
    exitcode="1" call="9" status="complete" task="start"/></failures>
  <status code="0" message="OK"/>
</pacemaker-result>"""


def build_resource(role: str, **flags: str) -> str:
    attributes = {"managed": "true", "failed": "false", "blocked": "false", **flags}
    text = " ".join(f'{name}="{value}"' for name, value in attributes.items())
    return f'<resource id="eip" role="{role}" {text}><node name="n1" id="1"/></resource>'


def test_started_resource_is_reported_on_its_node() -> None:
    view = parse_crm_mon(build_status(build_resource("Started")))
    assert view is not None
    assert view.started_on("eip") == ("n1",)
    assert view.online == ("n1", "n2")


def test_starting_stopping_or_failed_resource_is_not_started() -> None:
    for text in (
        build_resource("Starting"),
        build_resource("Stopping"),
        build_resource("Started", failed="true"),
    ):
        view = parse_crm_mon(build_status(text))
        assert view is not None
        assert view.started_on("eip") == ()


def test_resource_in_a_group_is_found() -> None:
    view = parse_crm_mon(build_status(f'<group id="service">{build_resource("Started")}</group>'))
    assert view is not None
    assert view.started_on("eip") == ("n1",)


def test_expected_up_distinguishes_a_lost_node_from_a_clean_shutdown() -> None:
    lost = parse_crm_mon(build_status(build_resource("Started"), "false", "true"))
    left = parse_crm_mon(build_status(build_resource("Started"), "false", "false"))
    assert lost is not None
    assert left is not None
    assert lost.online == left.online == ("n1",)
    assert [node.expected_up for node in lost.nodes] == [True, True]
    assert [node.expected_up for node in left.nodes] == [True, False]


def test_failures_include_their_exit_reason() -> None:
    view = parse_crm_mon(build_status(build_resource("Started")))
    assert view is not None
    assert [(f.node, f.operation, f.exit_reason) for f in view.failures] == [
        ("n2", "eip_start_0", "n1 holds it")
    ]


def test_parser_returns_none_if_crm_mon_cannot_connect() -> None:
    assert parse_crm_mon(NOT_RUNNING) is None
