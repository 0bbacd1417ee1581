"""Collects server-side evidence during a measurement: logs, connections and container events."""
