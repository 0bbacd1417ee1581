"""The Locust file check: finds new exceptions in the file's tasks, and routes that no longer succeed after the change.

Start at `check.py`, which connects the check to the measurement. `steady_failures.py` marks the requests that also fail
without the change. `audit.py` builds the audit, with the exceptions that `task_errors.py` attributes to the change, and
`problems.py` explains it.
"""
