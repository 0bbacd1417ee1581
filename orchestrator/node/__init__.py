"""A node's swarm membership: joining and leaving, persistent state, and the components that run on the node."""
