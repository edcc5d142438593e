"""Checks that the readiness metric and `doctor` predict the result of a real failure.

A run applies random changes to a healthy cluster, including mistakes that operators make. It then
asks the product whether a failover would work, fails the active node, and compares the prediction
with what Pacemaker really does.
"""
