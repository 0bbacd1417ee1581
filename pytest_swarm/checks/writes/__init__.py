"""The writes check: finds acknowledged writes that a change has lost or disturbed.

The load generator reads each write back. Start at `check.py`, which connects the check to the measurement: it passes
the generator's records to `analysis/audits/writes.py`, which decides what counts as lost. `problems.py` explains the
result.
"""
