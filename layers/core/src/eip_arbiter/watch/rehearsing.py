"""Dry runs, in turns and at a pace that leaves EC2's tokens to real moves.

EC2 counts a dry run of AssociateAddress as the call itself: a bucket of 50 for the whole account,
which gets 5 back each second.
https://docs.aws.amazon.com/ec2/latest/devguide/ec2-api-throttling.html
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

from eip_contract.answer import EC2_DENIED

from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.decision.case import RuleContext
from eip_arbiter.decision.outcome import Update
from eip_arbiter.decision.snapshot import Address, Node
from eip_arbiter.fleet import readiness
from eip_arbiter.looks import Ec2Findings, Ec2Reader
from eip_arbiter.ports import Ec2Error, TagScan
from eip_arbiter.watch.comparing import describe_wrong_location

DRY_RUNS_PER_MINUTE = 60
"""One a second: a fifth of what the bucket gets back."""


def _dry_run(ec2: Ec2Reader, address: Address, node: Node) -> str | None:
    private_ip = node.private_ip(address.private_ip_index)
    return ec2.dry_run(
        address.allocation_id, node.interface_id, private_ip, node.instance_id_if_unambiguous
    )


def find_accepted_node(case: RuleContext, ec2: Ec2Reader) -> str | None:
    """Return a node that EC2 denied earlier and would accept now, while it still denies the holder.

    A dry run that also accepts the holder does not see the reason, and proves nothing.
    """
    address, nodes = case.address, case.state.nodes
    denied = [
        i for i, answer in address.replies.items() if answer.reason == EC2_DENIED and i in nodes
    ]
    if not (denied and address.is_denied and case.holder):
        return None
    try:
        if not _dry_run(ec2, address, case.holder):
            return None
        return next((i for i in denied if not _dry_run(ec2, address, nodes[i])), None)
    except Ec2Error:
        return None  # The dry runs were inconclusive. The next check repeats them.


def lift_denial(arbiter: Arbiter, case: RuleContext, instance_id: str) -> None:
    """Allow a node that EC2 denied earlier to claim the address again.

    The denied move is retried every 2 s, and each retry changes the state. The state is therefore
    read again, because a commit on the state from before the dry runs would often fail.
    """
    state = arbiter.store.read(case.state.cluster_id)
    address = state.addresses.get(case.address.resource) if state else None
    if state is None or address is None or address.term != case.address.term:
        return
    answers = {i: answer for i, answer in address.replies.items() if i != instance_id}
    message = f"EC2 would move {address.ip} to {case.node_name(instance_id)} now"
    arbiter.commit(state, address, Update("R031", message, (), answers, address.request))


@dataclass
class DryRunBudget:
    """Those of one minute, or of one `doctor`: so many are `left`, and only while `has_time`.

    The first one that EC2 throttles or does not answer is the last; `trouble` says why.
    """

    ec2: Ec2Reader
    remaining: int = DRY_RUNS_PER_MINUTE
    has_time: Callable[[], bool] = lambda: True
    error_code: str = ""

    def check_address(
        self, case: RuleContext, found: TagScan, before: Ec2Findings | None
    ) -> Ec2Findings | None:
        """What EC2 has against an address, if anything. A refusal stands until the next try."""
        address, places = case.address, found.for_cluster(case.state).associations
        standbys = readiness.list_standby_nodes(case)
        nodes = [node for node in standbys if not readiness.not_ready_reason(case, node)]
        # Only a dry run tells why EC2 refuses a move.
        nodes += [case.holder] if case.holder and address.is_denied else []
        before = before or Ec2Findings()
        known = {n.instance_id: before.dry_run_errors.get(n.instance_id) for n in standbys}
        codes = self._ask(address, nodes)
        word = Ec2Findings(
            wrong_location=describe_wrong_location(case, places),
            is_untagged=address.allocation_id not in places,
            describe_error=found.describe_errors.get(address.kind, ""),
            dry_run_errors={node: code for node, code in (known | codes).items() if code},
        )
        return None if word == Ec2Findings() else replace(word, at_ms=case.now_ms)

    def _ask(self, address: Address, nodes: list[Node]) -> dict[str, str | None]:
        codes = {}
        calls = len(address.allocation_id.split(","))  # an Elastic IP, or each route table
        for node in nodes if self.remaining >= len(nodes) * calls else ():
            self.remaining -= calls
            try:
                if not self.has_time():
                    raise Ec2Error("it is too slow", "")  # noqa: TRY301 - as if EC2 said so
                codes[node.instance_id] = _dry_run(self.ec2, address, node)
            except Ec2Error as inconclusive:
                self.remaining, self.error_code = 0, inconclusive.code
                break
        return codes
