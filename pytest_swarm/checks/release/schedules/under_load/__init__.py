"""The sweeps: run every task of a Locust file in every state of a release, while the load is measured.

`check.py` connects them to the measurement. Start at `sweeps.py`, which runs the probes inside the observers in each
state, and then the steps after the load. `trials.py` repeats a probe while a cell is undecided, and `fault_guard.py`
delays a sweep after a fault or a drain, and withdraws one that those may have disturbed.
"""
