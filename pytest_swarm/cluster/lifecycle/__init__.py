"""Boots, finds, reuses and removes local clusters.

Each process reaches a cluster through a relay of its own (`link.py`), which also reads the engine's clock every second.
Code that compares times with a cluster's calls `now` in `runtime/clock.py`.
"""
