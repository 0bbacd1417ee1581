"""Compares the responses after a change with those before it. Pure."""
