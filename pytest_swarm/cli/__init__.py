"""The command `swarm-rollout`: bench, watch, check, skew, advise, diagnose, cluster, worker and clean."""
