"""The per-minute check: it asks EC2, tells people of problems, and carries on stalled moves.

It moves nothing by itself: what the rules want done, it hands to `arbitrate`.
"""
