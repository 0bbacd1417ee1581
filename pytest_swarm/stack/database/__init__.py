"""Finds the databases of a stack, and reads their schemas through the Engine API."""
