"""Configures, starts and stops the load generator.

The generator is a separate package on Locust, `workloads/generator/swarm_loadgen/`. Locust loads a user's file together
with its recorder. `user_file.py` waits for the users and measures the old version, and `secrets_reader.py` adds the
secrets of their requests to the cluster's mask.
"""
