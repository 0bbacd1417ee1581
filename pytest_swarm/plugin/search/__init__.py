"""Turns a test with the fixture `disturbances` into a search.

`histories.py` makes an item of each seed. `protocol.py` runs one, and shrinks it if it fails; `printed_test.py` writes
the result as a test, and `summary.py` shows each finding once.
"""
