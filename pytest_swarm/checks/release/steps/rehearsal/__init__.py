"""Rehearses the next release after the sweeps: stops the new version's servers, and replaces their back ends.

It needs no knowledge of a protocol, because the Locust file is the client. `step.py` connects it to the sweeps.
`decisions.py` chooses the services and judges each stop, `rehearser.py` runs the stops with `copy_stop.py`, and
`problems.py` explains the results.
"""
