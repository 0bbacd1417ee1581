"""Finds the errors that the services log in each state."""
