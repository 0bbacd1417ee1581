"""The sweeps: run every task of a Locust file in every state of a release, while the load is measured.

`check.py` connects them to the measurement. Start at `sweeps.py`, which sweeps each state that the release reaches.
`after_load.py` then sweeps the mixes of versions. `trials.py` repeats a sweep while a cell is undecided, and
`fault_guard.py` delays a sweep after a fault or a drain, and withdraws one that those may have disturbed.
"""
