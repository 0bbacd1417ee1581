"""Reads Compose files, and adapts them to a test cluster."""
