"""The checks that follow the load, each with private copies of the services.

`step.py` has their interface, and `registry.py` lists them. Each has its own folder.
"""
