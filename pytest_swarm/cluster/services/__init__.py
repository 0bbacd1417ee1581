"""A deployed service: its specification, its changes, and the waits for its tasks."""
