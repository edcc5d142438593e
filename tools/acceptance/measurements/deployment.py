"""Deployment and health checks. Each step reuses existing resources, so it can be repeated."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError

from tools.acceptance import packaging
from tools.acceptance.checks import Result, pass_if
from tools.acceptance.errors import AcceptanceError, PrerequisiteError, WaitTimeoutError
from tools.acceptance.measurements import alerts, capacity
from tools.acceptance.on_node import commands
from tools.acceptance.run import Run

_BOOT_STATUS = re.compile(r"^status: (\w+)", re.MULTILINE)


def deploy_arbiter(run: Run) -> list[Result]:
    """Deploy the arbiter."""
    s3, stack = run.client("s3"), run.names.arbiter_stack
    if run.stacks.find(stack) is None:
        run.log("Building and uploading the arbiter")
        packaging.create_bucket(s3, run.names)
        template = packaging.prepare_template(s3, run.names.bucket, run.build_template())
        parameters = {
            "EnableOverlayIps": "true",
            "PermissionsBoundaryArn": run.account.permissions_boundary,
            "KmsKeyArn": run.account.kms_key,
        }
        run.stacks.create(stack, template, parameters)
    alerts.ensure_queue(run)  # Subscribe before the arbiter sends its first notification.
    return [Result("arbiter_stack", "deployed", "passed")]


def deploy_cluster(run: Run) -> list[Result]:
    """Deploy the example cluster, and allow this machine to access its web page."""
    s3, stack = run.client("s3"), run.names.cluster_stack
    client_ip = run.account.web_client.get_public_ip()
    if run.stacks.find(stack) is not None:
        run.stacks.set_parameter(stack, "AdminCidr", packaging.build_admin_cidr(client_ip))
        return [Result("cluster_stack", "deployed", "passed")]
    template = packaging.prepare_template(s3, run.names.bucket, packaging.CLUSTER_TEMPLATE)

    def create_stack(zones: tuple[str, str]) -> None:
        package = run.build_agent_package()
        parameters = packaging.prepare_cluster_parameters(s3, run.names, package, client_ip, zones)
        parameters["PermissionsBoundaryArn"] = run.account.permissions_boundary
        run.stacks.create(stack, template, parameters)

    try:
        create_stack(("", ""))  # Let the template choose the zones, as a user would.
    except (AcceptanceError, ClientError) as error:
        if "Zone" not in str(error) or not all(zones := capacity.find_zones(run.account)):
            raise
        run.stacks.delete(stack)
        create_stack(zones)
        message = f"deployed only with FirstZone={zones[0]} SecondZone={zones[1]}: {error}"
        return [Result("cluster_stack", message, "unexpected")]
    return [Result("cluster_stack", "deployed", "passed")]


def check_tags(run: Run) -> list[Result]:
    """Count the tagged instances and interfaces, and tag any untagged instance.

    The interfaces are left unchanged, so that the `doctor` check shows whether they need the tag.
    """
    instances = list(run.get_instances().values())
    interfaces = [run.get_interface(instance) for instance in instances]
    untagged = run.find_untagged(instances)
    count = len(interfaces) - len(run.find_untagged(interfaces))
    run.tag(untagged)
    message = f"{len(instances) - len(untagged)} of 2 instances, {count} of 2 network interfaces"
    return [Result("tags", message, pass_if(not untagged), {"tagged_interface_count": count})]


def wait_for_systems_manager(run: Run) -> list[Result]:
    """Wait for the nodes to register. On a timeout, report their console output."""
    instances = run.get_instances()
    try:
        run.nodes.wait_until_online(list(instances.values()))
    except WaitTimeoutError as error:
        consoles = [f"{node} console: {_read_console(run, instances[node])}" for node in instances]
        return [Result("systems_manager", "; ".join([str(error), *consoles]), "error")]
    return [Result("systems_manager", "both nodes are online", "passed")]


def wait_for_boot(run: Run) -> list[Result]:
    """Wait for cloud-init on both nodes. Stop if one fails, because the other would wait for it."""
    outputs, statuses = dict[str, str](), set[str]()

    def has_finished() -> bool:
        statuses.clear()
        for node, instance in run.get_instances().items():
            try:
                outputs[node] = run.nodes.run(instance, commands.BOOT_STATUS)
            except AcceptanceError as error:
                outputs[node] = str(error)
            match = _BOOT_STATUS.search(outputs[node])
            statuses.add(match[1] if match else "unknown")
        return statuses == {"done"} or "error" in statuses

    run.timing.poll(has_finished, run.timing.boot_timeout)
    if statuses == {"done"}:
        return [Result("boot", "both nodes finished", "passed")]
    details = [f"{node}: {' / '.join(output.splitlines())}" for node, output in outputs.items()]
    return [Result("boot", "; ".join(details), "error")]


def wait_for_health(run: Run) -> list[Result]:
    """Wait until a failover would work, and try to repair the cluster if necessary."""
    timeout = run.timing.health_timeout
    if not run.has_measured("boot"):
        if run.has_measured("systems_manager") and run.find_problem():
            raise PrerequisiteError("boot")
        # Without Systems Manager, the run cannot know whether the nodes are still booting.
        timeout += run.timing.boot_timeout
    problem, repair = run.restore_health(timeout)
    if not problem:
        return [Result("doctor", run.call_api("doctor")["message"], "passed")]
    if remaining := run.find_problem():
        return [Result("doctor", f"{remaining} The test {repair}, without success.", "error")]
    return [Result("doctor", f"{problem} Healthy after the test {repair}.", "unexpected")]


def check_node_doctor(run: Run) -> list[Result]:
    """Report the failures and warnings of `eip-agent doctor`. Warnings do not fail the check."""
    findings = list[Mapping[str, Any]]()

    def has_no_failures() -> bool:
        findings[:] = [item for node in run.get_instances() for item in _run_doctor(run, node)]
        return all(finding["level"] != "failure" for finding in findings)

    # Just after the cluster starts, the arbiter may not have processed the latest reports.
    timeout = run.timing.propagation_timeout if run.has_measured("doctor") else 0
    passed = run.timing.poll(has_no_failures, timeout)
    problems = [
        "{node}: {level}: {check}: {message} -> {remediation}".format_map(finding)
        for finding in findings
        if finding["level"] in {"failure", "warning"}
    ]
    message = "; ".join(problems) or f"{len(findings)} checks passed"
    return [Result("node_doctor", message, pass_if(passed))]


def check_function_url(run: Run) -> list[Result]:
    """Check that a node's signed request reaches the arbiter.

    The agents send every other heartbeat to the URL, so `eip-agent doctor` shows whether the
    arbiter also accepts their reports there.
    """
    if run.stacks.get_outputs(run.names.arbiter_stack)["FunctionUrl"] == "none":
        raise PrerequisiteError("arbiter_stack")
    _, standby = run.get_active_and_standby()
    instance = run.get_instances()[standby]
    run.nodes.run(instance, commands.INSTALL_PROBE)
    output = run.nodes.run(instance, commands.run_probe("call"), timeout=120)
    response = str(json.loads(output)["response"])
    return [Result("function_url", response, pass_if(response == "reached"))]


def _run_doctor(run: Run, node: str) -> list[Mapping[str, Any]]:
    output = run.nodes.run(run.get_instances()[node], commands.DOCTOR)
    return [{**finding, "node": node} for finding in json.loads(output)["findings"]]


def _read_console(run: Run, instance: str) -> str:
    try:
        response = run.client("ec2").get_console_output(InstanceId=instance, Latest=True)
    except (BotoCoreError, ClientError) as error:
        return str(error)
    # Omit irrelevant lines, such as the SSH host keys.
    lines = [line for line in response.get("Output", "").splitlines() if "cloud-init" in line]
    return " / ".join(lines[-10:]) or "no output from cloud-init"
