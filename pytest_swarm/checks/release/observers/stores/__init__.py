"""Finds the key-value stores that a release empties."""
