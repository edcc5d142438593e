"""Predictions of what Pacemaker would do, made with `crm_simulate` on a copy of the CIB.

A prediction informs operators and gates their requests. It never affects a claim, a start, a
monitor or the detection of an outage, because it can be late, wrong or missing.
"""
