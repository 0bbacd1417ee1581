"""Runs each task of a Locust file, for new and for returning users."""
