"""Whether a start that waits is granted, must give up at once, or waits on.

The arbiter's answer says so. The node adds only what the arbiter cannot tell it.
"""

from __future__ import annotations

from eip_contract.answer import HELD, NO, YOURS

from eip_agent.conclude.unheard import JUST_READ_SECONDS, how_it_is_here, why_unheard
from eip_agent.conclude.verdicts import Verdict
from eip_agent.conclude.view import holder_runs_it
from eip_agent.remember.sight import Sight


def start_verdict(s: Sight, resource: str, lag_seconds: float) -> Verdict:
    """The verdict on a start; `lag_seconds` is how far the metadata service may lag behind EC2."""
    address, answer = s.address(resource), s.answer(resource)
    table_id = s.status.table_id if s.status else ""
    if address and (why := how_it_is_here(s, resource, address, lag_seconds)):
        text = f"{address.public_ip} {why}"
        return Verdict("granted", text, address.term, address.shown_ip, table_id, unread=True)
    if address is None or answer is None:
        return Verdict("waiting", why_unheard(s, resource))
    text = s.sentence(address, answer)
    if answer.reason == HELD:
        return Verdict("granted", text, address.term, address.shown_ip, table_id)
    # Without its address, nothing would tell this copy of a newer grant.
    if answer.verdict == YOURS and s.now - s.status_at < JUST_READ_SECONDS:
        return Verdict("granted", text, address.term, "", table_id)
    # The nodes have joined again, and the holder may have no way to AWS to say so. Pacemaker does
    # nothing else until this start has ended.
    is_joined = s.pacemaker_at > s.words[resource].at and holder_runs_it(s, resource, address)
    if is_joined and answer.verdict != NO:
        return Verdict("refused", f"{text}; it runs there")
    return Verdict("refused" if answer.verdict == NO else "waiting", text)
