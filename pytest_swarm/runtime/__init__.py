"""Errors, messages, waits, signals and progress output: what every other part uses."""
