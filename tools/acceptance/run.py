"""One run: the account it works in, the names of what it makes, and the product's verbs."""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NoReturn

from tools.acceptance.nodes import Nodes
from tools.acceptance.on_node import commands
from tools.acceptance.outside import Outside
from tools.acceptance.rows import Row
from tools.acceptance.stacks import Stacks
from tools.acceptance.waiting import AcceptanceError, NeedsError, Pace

CLUSTER = "acceptance"
INSTANCE_TYPE = "t4g.micro"
RESOURCE = "eip"
RESOURCES = (RESOURCE, "vip")
"""Of the Elastic IP and of the overlay address: the nodes' stack has them in one group."""
OVERLAY_ADDRESS = "10.99.0.10"
TABLES = ("Routes", "FirstClientRoutes", "SecondClientRoutes")
"""The route tables of the nodes' stack: the nodes' own, and one for clients in each zone."""
CLUSTER_TAG = "eip-arbiter:cluster"
LOOSE_TAG = "eip-arbiter-acceptance-part"
"""On what the run makes outside the stacks."""
ROLE_POLICY = "addresses"
"""The policy by which the functions move addresses; the run's own role has a copy."""
NETWORK = Path(__file__).with_name("network.yaml")
_REFUSED = "UnauthorizedOperation"


def _not_given(*_: Any) -> NoReturn:
    raise AcceptanceError("this run was not given what the step works with")


@dataclass(frozen=True, slots=True)
class Names:
    """What everything is called; a clean-up finds it by this alone."""

    run: str
    account: str
    region: str

    @property
    def control(self) -> str:
        """The product's stack."""
        return self.run

    @property
    def classic(self) -> str:
        """The stack of the two nodes."""
        return f"{self.run}-classic"

    @property
    def bucket(self) -> str:
        """The bucket of the code and of the agent's package."""
        return f"{self.run}-{self.account}-{self.region}"

    @property
    def queue(self) -> str:
        """The queue that the notices come to."""
        return f"{self.run}-notices"

    @property
    def role(self) -> str:
        """The role with a copy of the functions' policy. IAM has no regions."""
        return f"{self.run}-{self.region}-policy"


@dataclass(frozen=True, slots=True)
class Account:
    """An account and a region, and what this one cannot show.

    `blind`: the ids of the rows that cannot be seen here, and why not. `ec2_as` makes a client
    from the credentials of a role.
    """

    client: Callable[[str], Any]
    names: Names
    blind: Mapping[str, str] = field(default_factory=dict)
    outside: Outside = field(default_factory=Outside)
    ec2_as: Callable[[Mapping[str, Any]], Any] = _not_given


@dataclass
class Run:
    """What the measurements work with."""

    account: Account
    pace: Pace
    say: Callable[[str], None]
    rows: dict[str, Row] = field(default_factory=dict)
    own_address: str = ""
    """The allocation id of the address to measure with, once there is one."""
    ill_since: str = ""
    """The row after which the cluster was waited for in vain."""
    control_template: Callable[[], Path] = _not_given
    agent_package: Callable[[], Path] = _not_given
    save: Callable[[], object] = lambda: None
    """Writes the rows down, for a run that is resumed."""

    def __post_init__(self) -> None:
        client = self.account.client
        names = self.account.names
        self.stacks = Stacks(client("cloudformation"), names.run, self.pace, self.say)
        self.nodes = Nodes(client("ssm"), self.pace)

    @property
    def names(self) -> Names:
        """What everything is called."""
        return self.account.names

    def has(self, row_id: str) -> bool:
        """Whether that row is answered."""
        return row_id in self.rows and self.rows[row_id].is_answered

    def need(self, *row_ids: str) -> None:
        """Goes on only if these rows are answered.

        Raises:
            NeedsError: One is not; it names the row that is the first cause.
        """
        for row_id in row_ids:
            if not self.has(row_id):
                said = self.rows[row_id].measured if row_id in self.rows else ""
                raise NeedsError(said.split("`")[1] if said.startswith("needs `") else row_id)

    def network(self) -> dict[str, str]:
        """The resources of the nodes' stack, or of a bare network in its place where it failed."""
        name = self.names.classic
        if not self.stacks.is_whole(name):
            self.stacks.delete(name)
            self.stacks.make(name, {"TemplateBody": NETWORK.read_text()}, {})
        return self.stacks.resources(name)

    def untagged(self, ids: Sequence[str]) -> list[str]:
        """Those of these instances or interfaces that do not have the cluster's tag."""
        asked = {"resource-id": list(ids), "key": [CLUSTER_TAG]}
        found = self.account.client("ec2").describe_tags(
            Filters=[{"Name": name, "Values": values} for name, values in asked.items()]
        )["Tags"]
        return [one for one in ids if one not in {tag["ResourceId"] for tag in found}]

    def tag(self, ids: Sequence[str]) -> None:
        """Gives them the cluster's tag."""
        if ids:
            tags = [{"Key": CLUSTER_TAG, "Value": CLUSTER}]
            self.account.client("ec2").create_tags(Resources=list(ids), Tags=tags)

    def untag(self, ids: Sequence[str]) -> None:
        """Takes it off."""
        self.account.client("ec2").delete_tags(Resources=list(ids), Tags=[{"Key": CLUSTER_TAG}])

    def instances(self) -> dict[str, str]:
        """The two nodes: Pacemaker's name -> instance id."""
        made = self.stacks.outputs(self.names.classic)
        return {"n1": made["FirstInstance"], "n2": made["SecondInstance"]}

    def interface(self, instance: str) -> str:
        """The id of an instance's one network interface."""
        found = self.account.client("ec2").describe_instances(InstanceIds=[instance])
        (made,) = found["Reservations"][0]["Instances"]
        return str(made["NetworkInterfaces"][0]["NetworkInterfaceId"])

    def invoke(self, logical_id: str, payload: Mapping[str, Any]) -> Any:
        """Invokes one of the product's functions.

        Raises:
            AcceptanceError: It failed; the message is what it said.
        """
        name = self.stacks.resources(self.names.control)[logical_id]
        answer = self.account.client("lambda").invoke(
            FunctionName=name, Payload=json.dumps(payload).encode()
        )
        said = json.loads(answer["Payload"].read())
        if "FunctionError" in answer:
            raise AcceptanceError(f"{logical_id} failed: {json.dumps(said)[:400]}")
        return said

    def operate(self, verb: str, **fields: Any) -> dict[str, Any]:
        """One of the operator's verbs.

        Raises:
            AcceptanceError: It was refused, it came to nothing, or its outcome is not known.
        """
        answer: dict[str, Any] = self.invoke("Api", {"action": verb, "cluster": CLUSTER, **fields})
        if answer["outcome"] in {"refused", "ended", "unknown"}:
            raise AcceptanceError(f"{verb}: {answer['message']}")
        return answer

    def tables(self) -> list[str]:
        """The ids of the route tables that carry the overlay address."""
        made = self.stacks.resources(self.names.classic)
        return [made[table] for table in TABLES]

    def holder(self) -> tuple[str, str]:
        """The node that has the Elastic IP, and the other one; n1 first where neither has it."""
        try:
            holder = addresses_in(self.operate("status"))[RESOURCE]["active_node"]
        except (AcceptanceError, KeyError):
            holder = None
        return ("n2", "n1") if holder == "n2" else ("n1", "n2")

    def trouble(self) -> str:
        """Why a failover would not work now, in the product's words; empty where it would."""
        try:
            answer = self.operate("doctor")
            if answer["outcome"] != "ok":
                return str(answer["message"])
            return "" if self._runs_on_one_of_both() else "The service has not started yet."
        except AcceptanceError as error:
            return str(error)

    def await_well(self, seconds: float | None = None) -> None:
        """Waits until the product says that a failover would work now.

        Raises:
            AcceptanceError: It does not; the message has what it says.
        """
        if not self.pace.within(lambda: not self.trouble(), seconds or self.pace.ready):
            raise AcceptanceError(f"the cluster is not healthy: {self.trouble()}")

    def get_well(self, seconds: float) -> tuple[str, str]:
        """Waits for a healthy cluster; where none comes, does what a person would, and waits again.

        Returns:
            The trouble and what was done about it; both empty where it needed no help.
        """
        said = [""]

        def is_decided() -> bool:
            said[0] = self.trouble()
            return not said[0] or _REFUSED in said[0]  # a refusal does not pass by itself

        self.pace.within(is_decided, seconds)
        if not said[0]:
            return "", ""
        self.say(f"the cluster is not healthy: {said[0]}")
        instances, done = list(self.instances().values()), []
        if _REFUSED in said[0] and (bare := self.untagged([*map(self.interface, instances)])):
            self.tag(bare)
            done.append("tagged the interfaces")
        if self.has("boot") and self._forget(instances):
            done.append("cleaned up Pacemaker's failures")
        if done and not self.pace.within(lambda: not self.trouble(), self.pace.ready / 4):
            # A start that was still waiting has failed only after the clean-up.
            if self.has("boot"):
                self._forget(instances)
            self.pace.within(lambda: not self.trouble(), self.pace.ready * 3 / 4)
        return said[0], " and ".join(done) or "waited"

    def _forget(self, instances: Sequence[str]) -> bool:
        """Lifts Pacemaker's bans, on the first node that takes the command."""
        for instance in instances:
            with contextlib.suppress(AcceptanceError):
                self.nodes.run(instance, commands.clear(RESOURCE), commands.FORGET_FAILURES)
                return True
        return False

    def _runs_on_one_of_both(self) -> bool:
        """Whether the holder's start has ended: the doctor calls a node well that still waits."""
        status = self.operate("status")
        idle = [
            node
            for node in status.get("nodes", [])
            if node.get("resources") == dict.fromkeys(RESOURCES, "stopped")
        ]
        return len(idle) == 1 and any(serves(status, node) for node in self.instances())

    def sleep(self, seconds: float) -> None:
        """Lets time pass that is part of a measurement."""
        time.sleep(seconds)


def addresses_in(status: Mapping[str, Any]) -> dict[str, Any]:
    """The addresses in an answer of `status`, by their resources."""
    return {address["resource"]: address for address in status["addresses"]}


def serves(status: Mapping[str, Any], node: str) -> bool:
    """Whether `status` has both addresses on a node, and their resources started there."""
    found = addresses_in(status)
    # A node that has just registered has said nothing yet.
    told = {one["node"]: one.get("resources", {}) for one in status.get("nodes", [])}
    return all(
        name in found
        and (found[name]["active_node"], found[name]["phase"]) == (node, "settled")
        and told.get(node, {}).get(name) == "started"
        for name in RESOURCES
    )
