"""Dry runs, in turns and at a pace that leaves EC2's tokens to real moves.

EC2 counts a dry run of AssociateAddress as the call itself: a bucket of 50 for the whole account,
which gets 5 back each second.
https://docs.aws.amazon.com/ec2/latest/devguide/ec2-api-throttling.html
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from eip_contract.answer import DENIED

from eip_arbiter.decision import readiness
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.outcome import Note
from eip_arbiter.decision.snapshot import Node
from eip_arbiter.looks import Ec2Word, Preflight
from eip_arbiter.ports import THROTTLED, MoveFailedError

PER_MINUTE = 60
"""One a second: a fifth of what the bucket gets back."""


def without_mended(case: Case, ec2: Preflight) -> Note | None:
    """Ends the refusal of a node that EC2 would take now, while it still refuses the holder.

    A dry run that would say yes to the holder too does not see the reason, and proves nothing.
    """
    address, nodes = case.address, case.snapshot.nodes

    def is_refused(node: Node) -> bool:
        private_ip = node.private_ip(address.private_ip_index)
        return bool(ec2.dry_run(address.allocation_id, node.interface_id, private_ip))

    denied = [i for i, answer in address.answers.items() if answer.reason == DENIED and i in nodes]
    if not (denied and address.is_denied and case.holder and is_refused(case.holder)):
        return None
    mended = next((i for i in denied if not is_refused(nodes[i])), None)
    answers = {i: answer for i, answer in address.answers.items() if i != mended}
    sentence = f"EC2 would move {address.public_ip} to {case.name(mended)} now"
    return Note("R031", sentence, (), answers, address.order) if mended else None


@dataclass
class Rehearsals:
    """Those of one minute. While an address is being moved, or EC2 throttles, there are none."""

    ec2: Preflight
    left: int = PER_MINUTE

    def refusals(self, case: Case, before: Ec2Word | None) -> tuple[Mapping[str, str], int]:
        """Why EC2 would refuse the fit standbys, by instance id, and when it was asked.

        `before` is what is remembered: it stands until EC2 is asked again, of each standby.
        """
        known = (before.refusals, before.asked_ms) if before else ({}, 0)
        fit = [node for node in readiness.standbys(case) if not readiness.unfit(case, node)]
        calls = len(case.address.allocation_id.split(","))  # an Elastic IP, or each route table
        if not fit or self.left < len(fit) * calls:
            return known
        address, asked = case.address, {node.instance_id for node in fit}
        found = {node: why for node, why in known[0].items() if node not in asked}
        for node in fit:
            private_ip = node.private_ip(address.private_ip_index)
            try:
                refusal = self.ec2.dry_run(address.allocation_id, node.interface_id, private_ip)
            except MoveFailedError as unanswered:
                refusal = unanswered.code
            self.left -= calls
            if refusal in THROTTLED:
                self.left = 0
                return known
            if refusal:
                found[node.instance_id] = f"EC2 would not move it to {node.name}: {refusal}"
        return found, case.now_ms
