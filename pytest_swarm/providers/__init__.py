"""The swarms that tests get: a local cluster in containers, or an existing swarm."""
