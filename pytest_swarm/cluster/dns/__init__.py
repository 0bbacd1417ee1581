"""Queries the cluster's DNS servers during a change, and checks the responses."""
