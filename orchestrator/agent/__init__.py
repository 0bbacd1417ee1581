"""The node's side of a session: applies assignments, runs tasks, sets up networks and reports status."""
