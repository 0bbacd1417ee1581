"""Runs a user's Locust file unchanged: its options, where its connections go, and what its users do."""
