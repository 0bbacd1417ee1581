"""The measurement core: applies a change to a target under load, and returns a result. Start at `measurement.py`."""
