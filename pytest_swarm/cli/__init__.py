"""The command `swarm-rollout`: `bench`, `watch`, `check`, `skew`, `advise`, `cluster`, `worker` and `clean`."""
