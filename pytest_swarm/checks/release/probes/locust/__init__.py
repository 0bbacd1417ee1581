"""Runs each task of a Locust file, for new and for returning users.

`tasks.py` and `revisits.py` have the probes, which send their requests through `files.py`. `load_rows.py` observes the
load's own requests.
"""
