"""CIB builders for the doctor's tests. The defaults match the recommended configuration."""

from __future__ import annotations

from tests.support.agent.cibs import cib

MONITOR = "<op id='{0}-mon' name='monitor' interval='10s'/>"
START = "<op id='{0}-start' name='start' interval='0s' timeout='60s'/>"
ALERT = "<alert id='eip-agent' path='/usr/lib/eip-agent/eip-agent-alert'>{}</alert>"
DEFAULTS = (
    "<rsc_defaults><meta_attributes id='rd'>"
    "<nvpair id='rd-s' name='resource-stickiness' value='INFINITY'/></meta_attributes>"
    "</rsc_defaults>"
)
BAN_FROM_N2 = "<rsc_location id='{}' rsc='{}' node='n2' score='-INFINITY'/>"


def build_meta(name: str, attributes: str) -> str:
    """Return a `meta_attributes` element for space-separated `name=value` pairs."""
    pairs = (pair.split("=") for pair in attributes.split())
    nvpairs = "".join(f"<nvpair id='{name}-{n}' name='{n}' value='{v}'/>" for n, v in pairs)
    return f"<meta_attributes id='{name}-meta'>{nvpairs}</meta_attributes>"


def build_eip(attributes: str = "", operations: str = START + MONITOR) -> str:
    """Return the primitive `eip`, which uses the project's resource agent."""
    return (
        "<primitive id='eip' class='ocf' provider='eip-arbiter' type='eip'>"
        f"{build_meta('eip', f'multiple-active=block {attributes}')}"
        f"<operations>{operations.format('eip')}</operations></primitive>"
    )


def build_dummy(name: str, attributes: str = "multiple-active=stop_unexpected") -> str:
    return (
        f"<primitive id='{name}' class='ocf' provider='pacemaker' type='Dummy'>"
        f"{build_meta(name, attributes)}"
        f"<operations>{MONITOR.format(name)}</operations></primitive>"
    )


def build_cib(
    resources: str = "", alerts: str = ALERT.format(""), defaults: str = "", **overrides: object
) -> str:
    """Return a CIB in which `eip` runs on n1. The arguments override the recommended setup."""
    xml = cib(resources or build_eip(), **overrides)  # type: ignore[arg-type]
    xml = xml.replace("type='Dummy' class='ocf' provider='pacemaker'", EIP_TYPE, 1)
    added = f"{DEFAULTS}{defaults}<alerts>{alerts}</alerts></configuration>"
    return xml.replace("</configuration>", added)


EIP_TYPE = "type='eip' class='ocf' provider='eip-arbiter'"
BLOCK = build_meta("web", "multiple-active=block")
IN_GROUP = f"<group id='web'>{BLOCK}{build_eip()}{build_dummy('app')}</group>"
UNMANAGED = (
    "<rsc_defaults><meta_attributes id='rd'><nvpair id='rd-s' name='resource-stickiness'"
    " value='INFINITY'/></meta_attributes><meta_attributes id='rm'><nvpair id='rm-m'"
    " name='maintenance' value='true'/></meta_attributes></rsc_defaults>"
)
