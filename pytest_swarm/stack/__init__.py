"""A team's stack: reads its Compose files, deploys the old version, and releases the new one under a load."""
