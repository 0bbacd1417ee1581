"""Admission control: validates a request's spec in isolation, then against the cluster state. Pure.

Error messages match Docker's. `state/apply.py` rechecks the conditions that must hold at commit.
"""
