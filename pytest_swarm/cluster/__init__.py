"""Nodes, services and tasks of a swarm, through the Docker Engine API."""
