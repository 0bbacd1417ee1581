"""Reads the logs, tables, files, stores and jobs of a stack, and appends a row for each observation.

`observer.py` has the interface of the sweeps' observers, and `registry.py` lists them. Each has its own folder.
"""
