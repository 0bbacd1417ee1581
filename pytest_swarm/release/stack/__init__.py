"""Plans a release from images, Compose files or a git ref, and deploys, updates and rolls back a stack in a swarm."""
