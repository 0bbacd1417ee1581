"""Runs the team's test command, and reads the result of each test."""
