"""Compares what a user's Locust file did before a change with what it did afterwards. Pure."""
