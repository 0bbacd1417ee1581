"""The controllers: pure functions from the state and the time to a `Plan`. `control/loop.py` runs them in order."""
