"""Finds the tables that stop growing, or lose rows."""
