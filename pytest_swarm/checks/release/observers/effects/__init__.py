"""Counts background jobs by their effects: the rows that their workers write.

`observer.py` connects that to the sweeps, `job_effects.py` pauses and awaits the workers, and `effects.py` decides.
"""
