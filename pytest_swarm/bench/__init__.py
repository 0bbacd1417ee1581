"""The benchmark suite of `swarm-rollout bench`: its scenarios, how they run, and the table of their results."""
