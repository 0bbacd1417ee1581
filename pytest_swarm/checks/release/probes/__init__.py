"""Sends requests to a state of a release, and returns a row for each result.

`probe.py` has the interface of the sweeps' probes, and `registry.py` creates them.
"""
