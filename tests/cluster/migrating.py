"""A cluster that changes over to EIP Arbiter by the commands of docs/migration.md."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from cluster.command import typed
from docs.pages import Block, blocks

from lab.embedded.journal import Move, Reroute
from lab.real_site import Place

STATE = "/run/resource-agents/Dummy-app.state"


@dataclass(frozen=True)
class Migration:
    """A cluster that runs another resource agent, and agents beside it that are new there.

    `mark` begins the marks of the page's blocks that are meant for it. `instead`: by how a command
    begins, what is typed instead of it.
    """

    place: Place
    active: str
    standby: str
    mark: str
    instead: Mapping[str, str] = field(default_factory=dict)

    def steps(self) -> list[Block]:
        """The page's blocks for this agent, in order."""
        return [block for block in blocks("migration.md") if block.mark.startswith(self.mark)]

    def carry_out(self, block: Block) -> str:
        """Runs a block of the page where the page says."""
        where = block.mark.removeprefix(self.mark)
        if where == "operator":
            command, *arguments = shlex.split(block.text)
            assert command == "eip-arbiter"
            return json.dumps(typed(self.place.aws, *arguments)[1])
        node = {"on one node": self.standby, "on the active node": self.active}[where]
        # Its interface towards AWS has another name here.
        text = self._typed(block.text).replace("nic=eth0", "nic=aws0")
        done = self.place.cluster.run(node, ["bash", "-e", "-c", text])
        return done.stdout + done.stderr

    def _typed(self, text: str) -> str:
        """The commands, each on one line; the longest beginning tells what one is replaced by."""
        lines = re.sub(r"\\\n\s*", "", text).splitlines()
        known = sorted(self.instead, key=len, reverse=True)
        return "\n".join(
            next((self.instead[k] for k in known if f"{line} ".startswith(f"{k} ")), line)
            for line in lines
        )

    def moved(self) -> list[Move | Reroute]:
        """What has left its interface so far. A call that was repeated moves nothing."""
        journal = self.place.aws.journal
        entries: list[Move | Reroute] = [*journal.moves(), *journal.reroutes()]
        return [entry for entry in entries if entry.from_interface != entry.to_interface]

    def operate(self, verb: str) -> dict[str, object]:
        """An operator's request about the cluster."""
        answer = self.place.aws.invoke("Operate", {"verb": verb, "cluster": "web"}).result
        assert isinstance(answer, dict)
        return answer

    def service(self) -> tuple[int, int]:
        """Tells one run of the service from another one."""
        status = self.place.cluster.node(self.active).path(STATE).stat()
        return status.st_ino, status.st_mtime_ns

    def within(self, look: Callable[[], bool], what: str) -> None:
        """Waits for what comes in time."""
        self.place.cluster.wait_until(look, what, 60)

    def knows_its_holder(self) -> bool:
        """Whether the arbiter has both nodes' reports, and gave the address to the active one."""
        status = self.operate("status")
        return status.get("addresses") not in (None, []) and (
            f'"holder": "{self.active}"' in json.dumps(status)
            and len(json.dumps(status).split('"report_age_ms"')) == 3
        )

    def runs_there(self) -> bool:
        """Whether Pacemaker sees the service run where it ran."""
        view = self.place.cluster.view(self.active)
        return view is not None and any(
            r.id == "app" and self.active in r.running_on for r in view.resources
        )
