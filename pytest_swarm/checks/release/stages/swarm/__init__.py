"""Runs both versions of a release in a swarm, as a back end of the check for version skew."""
