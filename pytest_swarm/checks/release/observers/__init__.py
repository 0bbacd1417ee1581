"""Reads the logs, tables, files and jobs of a stack, and appends a row for each observation."""
