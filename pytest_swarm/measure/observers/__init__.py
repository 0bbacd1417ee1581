"""Collects server-side evidence during a measurement: logs, connections, proxies and stopped tasks."""
