"""Reads the schemas and statistics of a stack's databases, and finds the changes that can break the old version."""
