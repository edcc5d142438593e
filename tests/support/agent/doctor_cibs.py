"""CIBs of clusters as documented, but for what a test gives."""

from __future__ import annotations

from support.agent.cibs import cib

MONITOR = "<op id='{0}-mon' name='monitor' interval='10s'/>"
START = "<op id='{0}-start' name='start' interval='0s' timeout='60s'/>"
ALERT = "<alert id='eip-agent' path='/usr/lib/eip-agent/eip-agent-alert'>{}</alert>"
DEFAULTS = (
    "<rsc_defaults><meta_attributes id='rd'>"
    "<nvpair id='rd-s' name='resource-stickiness' value='INFINITY'/></meta_attributes>"
    "</rsc_defaults>"
)
HERE_NOT = "<rsc_location id='{}' rsc='{}' node='n2' score='-INFINITY'/>"


def meta(name: str, text: str) -> str:
    pairs = (pair.split("=") for pair in text.split())
    found = "".join(f"<nvpair id='{name}-{n}' name='{n}' value='{v}'/>" for n, v in pairs)
    return f"<meta_attributes id='{name}-meta'>{found}</meta_attributes>"


def ours(more: str = "", operations: str = START + MONITOR) -> str:
    return (
        "<primitive id='eip' class='ocf' provider='eip-arbiter' type='eip'>"
        f"{meta('eip', f'multiple-active=block {more}')}"
        f"<operations>{operations.format('eip')}</operations></primitive>"
    )


def dummy(name: str, more: str = "multiple-active=stop_unexpected") -> str:
    return (
        f"<primitive id='{name}' class='ocf' provider='pacemaker' type='Dummy'>{meta(name, more)}"
        f"<operations>{MONITOR.format(name)}</operations></primitive>"
    )


def whole(
    resources: str = "", alerts: str = ALERT.format(""), defaults: str = "", **more: object
) -> str:
    """A cluster as documented, with `eip` on n1, but for what a test gives."""
    text = cib(resources or ours(), **more)  # type: ignore[arg-type]
    text = text.replace("type='Dummy' class='ocf' provider='pacemaker'", OUR_TYPE, 1)
    added = f"{DEFAULTS}{defaults}<alerts>{alerts}</alerts></configuration>"
    return text.replace("</configuration>", added)


OUR_TYPE = "type='eip' class='ocf' provider='eip-arbiter'"
IN_GROUP = f"<group id='web'>{ours()}{dummy('app')}</group>"
UNMANAGED = (
    "<rsc_defaults><meta_attributes id='rd'><nvpair id='rd-s' name='resource-stickiness'"
    " value='INFINITY'/></meta_attributes><meta_attributes id='rm'><nvpair id='rm-m'"
    " name='maintenance' value='true'/></meta_attributes></rsc_defaults>"
)
