"""Counts background jobs by their effects: the rows that their workers write."""
