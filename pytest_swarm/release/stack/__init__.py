"""Reads compose files, adapts them to a test cluster and deploys them with `docker stack deploy`."""
