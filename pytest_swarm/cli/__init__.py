"""The command `swarm-rollout`: `watch`, `check`, `advise`, `cluster` and `clean`."""
