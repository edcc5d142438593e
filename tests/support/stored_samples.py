"""Lets this version's code write everything that it stores outside of the table.

Only the inputs are given here. `release_samples` saves the results.
"""

import dataclasses
import runpy
import tempfile
from pathlib import Path
from xml.etree import ElementTree as ET

from eip_agent.config import Settings, load_settings
from eip_agent.daemon.storage import FileStorage
from eip_agent.ipc import verdict_files
from eip_agent.rules.fallback import reduce_state
from eip_agent.rules.snapshot import SavedState
from eip_agent.setup.swap import definitions, edits
from eip_contract.state_item import decode_state

from tests import ROOT
from tests.support.arbiter.stored_formats import STATE_ITEM
from tests.support.cluster_driver import Cluster
from tests.support.invocations import Invocations
from tools.lab.emulator.assumptions import INSTANT
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.world import World
from tools.lab.mailbox import run_cli_process

SETTINGS = {
    "cluster_id": "web",
    "bus": "bus",
    "table": "table",
    "region": "eu-central-1",
    "endpoint_url": "https://aws.example",
    "endpoint_url_events": "https://events.example",
    "endpoint_url_dynamodb": "https://dynamodb.example",
    "endpoint_url_ec2": "https://ec2.example",
    "domain": "amazonaws.example",
    "endpoints": "dualstack",
    "proxy": "http://proxy.example:3128",
    "ca_bundle": "/etc/pki/proxy.pem",
    "function_url": "https://function.example/",
    "resources": "eip vip",
    "node_name": "n1",
    "run_dir": "/run/other",
    "state_dir": "/var/lib/other",
    "fallback": "on",
    "metadata_endpoint": "http://metadata.example",
}
_MOVER = """<primitive id="ip" class="ocf" provider="heartbeat" type="{}">
  <instance_attributes id="ip-n1">
    <rule id="ip-rule" score="INFINITY">
      <expression id="ip-node" attribute="#uname" operation="eq" value="n1"/>
    </rule>{}
  </instance_attributes>
  <instance_attributes id="ip-all">{}</instance_attributes>
  <meta_attributes id="ip-meta"><nvpair id="ip-prio" name="priority" value="1"/></meta_attributes>
  <operations><op id="ip-monitor" name="monitor" interval="20s" timeout="30s"/></operations>
</primitive>"""
# The parameters on n1, and those on all nodes.
_PARAMETERS = {
    "awseip": (
        {"private_ip_address": "10.0.0.11"},
        {"elastic_ip": "203.0.113.10", "allocation_id": "eipalloc-1", "api_delay": "5"},
    ),
    "aws-vpc-move-ip": ({"interface": "ens5"}, {"ip": "10.99.0.10", "routing_table": "rtb-1"}),
}


def build_stored_samples():
    """Return the samples by kind."""
    with tempfile.TemporaryDirectory() as name:
        return {
            "tags": _build_tags(Path(name)),
            "settings": _build_settings(Path(name)),
            "fallback": _build_fallback_file(Path(name)),
            "definitions": {agent: _build_definitions(agent) for agent in _PARAMETERS},
            "marker": _build_marker(),
        }


def _build_tags(folder):
    """Run `join` and `join --replace` with a secondary interface and a secondary private IP."""
    options = {"parameters": {"EnableOverlayIps": "true"}, "minute_seconds": 0}
    with AwsEmulator(ROOT / "template.yaml", work_dir=folder, latencies=INSTANT, **options) as aws:
        world = World(aws, folder, cluster_id="web", overlays={"vip": "10.99.0.10"}, tables=1)
        world.make_unmanaged()
        ec2, old, table = aws.client("ec2", "lab"), world.addresses["eip"], world.overlays["vip"]
        n1, _ = (_add_interface(ec2, node) for node in world.nodes.values())
        route = {"RouteTableId": table.tables[0], "DestinationCidrBlock": table.destination}
        ec2.replace_route(**route, NetworkInterfaceId=n1["NetworkInterfaceId"])
        ec2.associate_address(AllocationId=old.allocation_id, **n1)

        def join(*arguments):
            process = run_cli_process(aws, "join", "web", *arguments, f"--save={folder}/a", "--yes")
            assert process.returncode == 0, process.stderr

        nodes = [f"--node={node.instance_id}" for node in world.nodes.values()]
        resources = "--resource=website", "--resource=db"
        join(f"--address={old.public_ip}", f"--address={table.ip}", *resources, *nodes)
        cluster = Cluster(aws, world, Invocations(aws), local=None)
        for node, peer in (("n1", "n2"), ("n2", "n1")):
            cluster.send(cluster.stands_by(node, peers=(cluster.instance(peer),)))
        new = ec2.allocate_address(Domain="vpc")
        join(f"--address={new['PublicIp']}", f"--replace={old.public_ip}", *nodes)
        ids = {
            "elastic_ip": new["AllocationId"],
            "instance": world.nodes["n1"].instance_id,
            "interface": n1["NetworkInterfaceId"],
            "route_table": table.tables[0],
        }
        tags = [tag for tag in ec2.describe_tags()["Tags"] if tag["Key"] != "Name"]
        return {
            kind: {tag["Key"]: tag["Value"] for tag in tags if tag["ResourceId"] == id_}
            for kind, id_ in ids.items()
        }


def _add_interface(ec2, node):
    """Attach an interface, and return it and its secondary IP as arguments of AssociateAddress."""
    (primary,) = ec2.describe_network_interfaces(NetworkInterfaceIds=[node.interface_id])[
        "NetworkInterfaces"
    ]
    interface = ec2.create_network_interface(SubnetId=primary["SubnetId"])["NetworkInterface"]
    target = {"NetworkInterfaceId": interface["NetworkInterfaceId"]}
    ec2.attach_network_interface(**target, InstanceId=node.instance_id, DeviceIndex=1)
    ec2.assign_private_ip_addresses(**target, PrivateIpAddresses=[ip := f"{node.private_ip}0"])
    return {**target, "PrivateIpAddress": ip}


def _build_settings(folder):
    assert SETTINGS.keys() == {field.name for field in dataclasses.fields(Settings)}
    install = runpy.run_path(str(ROOT / "node_agent/packaging/install.py"))
    template = (ROOT / "node_agent/etc/eip-agent.conf").read_bytes()
    assignments = [f"{name}={value}" for name, value in SETTINGS.items()]
    text = install["apply_settings"](template, assignments, reset=False)
    (path := folder / "eip-agent.conf").write_bytes(text)
    return {"file": text.decode(), "values": dataclasses.asdict(load_settings(str(path), {}))}


def _build_fallback_file(folder):
    state = reduce_state(decode_state("web", STATE_ITEM), "i-1", has_peer=True)
    settings = Settings(cluster_id="web", table="table", state_dir=str(folder / "state"))
    FileStorage(settings, "i-1").save(SavedState(state, {"i-1": "n1"}, {"eip": 4_000}))
    return {path.name: path.read_text() for path in (folder / "state").iterdir()}


def _build_definitions(agent):
    pair = '<nvpair id="ip-{0}" name="{0}" value="{1}"/>'
    sets = ("".join(pair.format(*item) for item in each.items()) for each in _PARAMETERS[agent])
    mover = _MOVER.format(agent, *sets)
    wait_file = verdict_files.get_path(Settings.run_dir, "ip")
    replacement = definitions.build_replacement(ET.fromstring(mover), wait_file)  # noqa: S314
    return {"mover": mover, "replacement": ET.tostring(replacement, "unicode")}


def _build_marker():
    """Return the marker's fields, and the patch with which `setup` adds it to the CIB."""
    cib = ET.Element("cib")
    section = ET.SubElement(ET.SubElement(cib, "configuration"), "crm_config")
    section.append(edits.build_attribute_set("cluster_property_set", "o", {"dc-version": "2.1.5"}))
    marker = edits.Marker("n1", ["eip", "vip"], ["eip"], "false")
    begin, _end = edits.build_maintenance_commands(cib, marker)
    return {"fields": marker._asdict(), "patch": begin[-1]}
