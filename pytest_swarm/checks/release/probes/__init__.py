"""Sends requests to a state of a release, and appends a row for each result."""
