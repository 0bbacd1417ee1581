"""Builds each state of a release, on a swarm or on plain Compose. No other code starts a copy of a service."""
