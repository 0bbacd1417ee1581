"""Accounts for the background jobs of a release, and tests the stop of a worker that has one."""
