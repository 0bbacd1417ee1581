"""Names the cause of lost or slow requests, and its fix. Pure.

`recording.py` defines the input, which `swarm-rollout diagnose` replays. `candidates/` derives the possible faults of
each service, `suspects.py` lists those that fit a loss, and `blame.py` chooses the smallest set that explains all
losses. `advice.py` has the fix for each cause, which `fixes.py` renders as Compose keys or keywords of `deploy`.
"""
