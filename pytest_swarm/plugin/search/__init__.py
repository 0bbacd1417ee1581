"""Turns a test with the fixture `disturbances` into a search.

`histories.py` makes an item of each seed. `protocol.py` runs one through its `phases.py`, and `causes.py` names why it
has failed. `shrinker.py` reduces it, `printed_test.py` writes the result as a test, and `summary.py` shows each finding
once.
"""
