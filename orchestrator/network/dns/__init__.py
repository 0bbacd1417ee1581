"""The DNS server that a node runs for its tasks."""
