"""`python -m tests.e2e.docs.reference`: writes `docs/reference/configuration.md` from the template and the code.

Run from `tests/`. A test says when the page is out of date. Names, defaults and bounds are the
code's; where the code has no sentence for people, the sentence is here, beside the name.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any

from eip_agent.config import Settings
from eip_arbiter.aws import routes, tags
from samtranslator.yaml_helper import yaml_parse  # type: ignore[import-untyped]

from tests import ROOT

PAGE = ROOT / "docs/reference/configuration.md"
TEMPLATE: dict[str, Any] = yaml_parse((ROOT / "template.yaml").read_text())
HEAD = """# Reference

*For looking things up. `make docs` generates this page from the template and the code, so do not
edit it here.*

See also [operator commands](operate.md) and [rules](rules.md).
"""
TAGS = {
    tags.TAG_CLUSTER: (
        "Elastic IP, instance, network interface",
        (
            "the cluster's name. **Required**, but [not on a node's only"
            " interface](nodes.md#tags-on-network-interfaces)"
        ),
    ),
    tags.TAG_STACK: (
        "Elastic IP",
        "the name of the [only stack](security.md#several-stacks) that may move it. Default: any",
    ),
    tags.TAG_RESOURCE: (
        "Elastic IP",
        f"the Pacemaker resource that the address belongs to. Default: `{tags.DEFAULT_RESOURCE}`",
    ),
    tags.TAG_PRIVATE_IP_INDEX: (
        "Elastic IP",
        (
            "the private address of the interface that it goes to: 0 is the primary one, 1 the"
            " lowest of the others. Default: 0"
        ),
    ),
    tags.TAG_REQUIRE_ADDRESS: (
        "Elastic IP",
        (
            "`true`: the service must not start until the node has the address. Default: `false`,"
            " see [Design](design.md#a-service-without-its-address)"
        ),
    ),
    tags.TAG_PRIORITY: (
        "instance",
        (
            "a whole number."
            " If two instances could take over, the one with the higher number does. Default: 0"
        ),
    ),
    tags.TAG_NOFAILOVER: (
        "instance",
        "`true`: the instance gets no address by itself, only by a failover request with `force`",
    ),
    tags.TAG_INTERFACE: (
        "instance",
        "the network interface that gets the address. Default: the primary one",
    ),
}
ROUTE_TABLE_TAGS = {
    routes.TAG_ROUTES: "the functions may change the table's routes, whatever the value is",
    f"{routes.ROUTE_TAG_PREFIX}10.99.0.10/32": (
        "the table carries this [overlay address](overlay.md). The value is the cluster's name, and"
        " then the address's options without their prefix, the same on all its tables:"
        " `web resource=vip require-address=true stack=eip-arbiter`"
    ),
}
METRICS = {
    "Down": "clusters in which nobody is served",
    "AtRisk": "clusters in which a failover would not work",
    "Unchecked": "clusters that the per-minute check could not check",
    "EventsLost": "events and mails that AWS did not accept",
    "RejectedReports": "reports of nodes that the arbiter rejected",
}
"""What each metric with the dimension `Stack` counts."""


def main() -> None:
    """Writes the page."""
    PAGE.write_text(page(), encoding="utf-8")


def page() -> str:
    """The whole page."""
    parts = (
        HEAD,
        "## Stack parameters\n",
        *_table(("parameter", "default", "allowed", "meaning"), _parameters()),
        "## Stack outputs\n",
        *_table(("output", "meaning"), _described("Outputs")),
        "## Tags\n",
        "`eip-arbiter join` sets those that a cluster needs. By hand: `aws ec2 create-tags",
        "--resources ID --tags Key=eip-arbiter:cluster,Value=web`. The nodes' role also needs the",
        "policy `NodePolicyArn`, and for an overlay address, their source/destination check must",
        "be off.\n",
        *_table(("tag", "on", "meaning"), _tags()),
        "## Agent settings\n",
        "In `/etc/eip-agent/eip-agent.conf`, section `[agent]`. An environment variable overrides",
        "each of them: `EIP_AGENT_` and the name in capitals.\n",
        *_table(("setting", "default", "meaning"), _settings()),
        "## Events\n",
        "On the stack's event bus, with `source` = `eip-arbiter`. See [Events](events.md).\n",
        *_table(("detail-type", "when"), _events()),
        "## Alarms\n",
        *_table(("alarm", "metric", "goes off after", "what to do"), _alarms()),
        "## Metrics\n",
        "In the CloudWatch namespace `EipArbiter/<stack>`, with the dimension `Stack`. With the",
        "dimension `Cluster`, `Moves`, `MoveTime`, `MoveFailed` and `SplitBrain` count events.",
        "`RejectedReports` is also there with the dimension `Reason`.\n",
        *_table(("metric", "counts"), ((f"`{name}`", what) for name, what in METRICS.items())),
    )
    return "\n".join(parts)


def _table(head: tuple[str, ...], rows: Iterator[tuple[str, ...]]) -> Iterator[str]:
    yield _row(head)
    yield _row(("---",) * len(head))
    yield from map(_row, rows)
    yield ""


def _row(cells: tuple[str, ...]) -> str:
    return f"| {' | '.join(cell.replace('|', '&#124;') for cell in cells)} |"


def _parameters() -> Iterator[tuple[str, ...]]:
    for name, declared in TEMPLATE["Parameters"].items():
        default = str(declared["Default"])
        yield (
            f"`{name}`",
            f"`{default}`" if default else "none",
            _allowed(declared),
            declared["Description"],
        )


def _allowed(declared: Mapping[str, Any]) -> str:
    if "MinValue" in declared:
        return f"{declared['MinValue']} to {declared['MaxValue']}"
    return ", ".join(map(str, declared.get("AllowedValues", ["text"])))


def _tags() -> Iterator[tuple[str, ...]]:
    for tag, said in TAGS.items():
        yield f"`{tag}`", *said
    for tag, meaning in ROUTE_TABLE_TAGS.items():
        yield f"`{tag}`", "route table", meaning


def _described(section: str) -> Iterator[tuple[str, ...]]:
    for name, declared in TEMPLATE[section].items():
        yield f"`{name}`", declared["Description"]


def _settings() -> Iterator[tuple[str, ...]]:
    """The sample's groups: a comment says what the keys below it mean."""
    sample = (ROOT / "node_agent/etc/eip-agent.conf").read_text().partition("[agent]\n")[2]
    for group in sample.strip().split("\n\n"):
        lines = group.splitlines()
        keys = [found[1] for line in lines if (found := re.match(r"#?([a-z_]+) =", line))]
        said = [line[2:] for line in lines if line.startswith("# ")]
        names = ", ".join(f"`{key}`" for key in keys)
        yield names, ", ".join(_default(key) for key in keys), " ".join(said)


def _default(key: str) -> str:
    value = getattr(Settings(), key)
    text = " ".join(value) if isinstance(value, tuple) else str(value).removesuffix(".0")
    return f"`{text}`" if text else "none"


def _events() -> Iterator[tuple[str, ...]]:
    for path in sorted((ROOT / "events").glob("*.schema.json")):
        schema = json.loads(path.read_text())
        if path.stem != "node-report.schema":
            yield f"`{schema['title'].partition(',')[0]}`", schema["description"].partition(". ")[0]


def _alarms() -> Iterator[tuple[str, ...]]:
    for name, resource in TEMPLATE["Resources"].items():
        if resource["Type"] != "AWS::CloudWatch::Alarm":
            continue
        alarm = resource["Properties"]
        watched = [alarm, *(m["MetricStat"]["Metric"] for m in alarm.get("Metrics", ())
                            if "MetricStat" in m)]  # fmt: skip
        metrics = sorted({one["MetricName"] for one in watched if "MetricName" in one})
        section = alarm["AlarmDescription"]["Fn::Sub"][0].rpartition("}")[2]
        minutes = alarm.get("DatapointsToAlarm", alarm["EvaluationPeriods"])
        yield (
            f"`{name}`",
            ", ".join(f"`{metric}`" for metric in metrics),
            f"{minutes} min" if minutes == alarm["EvaluationPeriods"]
            else f"{minutes} min of {alarm['EvaluationPeriods']}",
            f"[runbook](runbook.md#{section})",
        )  # fmt: skip


if __name__ == "__main__":
    main()
