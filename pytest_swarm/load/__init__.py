"""Configures, starts and stops the load generator."""
