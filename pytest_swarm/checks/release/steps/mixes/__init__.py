"""Sweeps the mixes of old and new services after the load, with private copies beside the stack's own tasks.

`tiers.py` finds the services whose versions differ, `plan.py` chooses the mixes, and `step.py` runs them.
"""
