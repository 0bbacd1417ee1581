"""The downtime check: finds the restarts that left a service without a task, and the requests that each one lost.

The budget key `downtime` accepts such a restart up to a limit. Start at `check.py`, which connects the check to the
measurement. `restarts.py` finds the restarts and their losses, and `acceptance.py` removes the accepted losses from the
ledger that the other budget keys judge. `problems.py` explains the result. The sweeps ignore the logged errors of an
accepted restart, in `checks/release/observers/accepted_restarts.py`.
"""
