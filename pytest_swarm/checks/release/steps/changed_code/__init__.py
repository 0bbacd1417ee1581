"""Finds out which changed lines the sweeps run, on private copies of the new version whose results are never judged.

`tracer.py` is the step. `traces.py` gives each a folder with the files of `hooks/`, which its runtime loads through
a variable. `coverage.py` selects the changed lines, and decides what the hooks' reports prove.
"""
