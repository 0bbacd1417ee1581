"""Runs each task of a user's Locust file once, when the plugin orders it."""
