"""What `test_parameters.py` shares with other tests."""

from __future__ import annotations


def build_rules(name, values, score='score="1"'):
    return "".join(
        f"""<instance_attributes id="{node}" {score}><rule id="{node}-rule" score="INFINITY">
        <expression id="{node}-name" attribute="#uname" operation="eq" value="{node}"/></rule>
        <nvpair id="{node}-value" name="{name}" value="{value}"/></instance_attributes>"""
        for node, value in values.items()
    )
