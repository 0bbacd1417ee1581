"""Chooses nodes for pending tasks: filters select the eligible nodes, and the ranking picks the best."""
