"""Finds where the orchestrator broke a service's update policy, and counts the replicas that served.

Start with `checker.py`, a pure function of the service's history and the test's operations. `recorder.py` records that
history, `tasks.py` and `replacements.py` derive which task replaced which, and `rules.py` and `failures.py` have the
rules. `outages.py` makes a violation the cause of the requests that it lost.
"""
