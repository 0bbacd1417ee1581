"""Stops a copy of each new worker during a job.

`step.py` chooses the workers, and `stops.py` causes their jobs. `server_stops.py` is for the work inside a server.
"""
