"""Tests a release: sends requests to each of its states, and compares what happens with the old version alone.

`ARCHITECTURE.md` describes the design, which the folders follow.
"""
