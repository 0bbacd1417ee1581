"""Reruns the team's tests against each combination of versions."""
