"""Counts background jobs by their effects: the rows that their workers write.

`observer.py` connects that to the sweeps, `job_effects.py` pauses and awaits the workers, and `effects.py` matches
the rows. After a missing effect, `confirmation.py` repeats states and controls, and `rates.py` has their rows.
"""
