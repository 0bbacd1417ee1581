"""Reads, archives, masks and saves the logs of tasks."""
