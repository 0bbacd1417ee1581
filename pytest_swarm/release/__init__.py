"""Optional: checks a release of a Compose file for version skew, on a plain engine or in a swarm."""
