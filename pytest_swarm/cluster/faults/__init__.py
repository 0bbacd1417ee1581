"""Injects faults into a cluster, and heals them."""
