"""Runs one load in several processes, on Locust's master and workers. Only the master writes results."""
